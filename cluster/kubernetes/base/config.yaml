# The settings of all JobManagers. The variables in jobmanager.yaml override them.
rest.bind-address: "::"
# Storing a program still needs an admin's token.
web.submit.enable: true
log.format: json
kubernetes.pod-template-file.taskmanager: taskmanager.yaml
# Set this to three times the state of one TaskManager. Without it, a full node evicts them first.
# kubernetes.taskmanager.disk.size: 10 GB
security.token-file: /etc/tidegate/security/token
security.ssl.internal:
  enabled: true
  truststore: /etc/tidegate/security/ca.pem
