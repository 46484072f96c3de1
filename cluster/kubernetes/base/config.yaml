# The settings of all JobManagers. The variables in jobmanager.yaml override them.
rest.bind-address: 0.0.0.0
# Storing a program still needs an admin's token.
web.submit.enable: true
log.format: json
kubernetes.pod-template-file.taskmanager: taskmanager.yaml
security.token-file: /etc/tidegate/security/token
security.ssl.internal:
  enabled: true
  truststore: /etc/tidegate/security/ca.pem
