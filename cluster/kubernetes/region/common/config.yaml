# The settings of all JobManagers in all regions.
rest.bind-address: "::"
# Storing a program still needs an admin's token.
web.submit.enable: true
log.format: json
security.token-file: /etc/tidegate/security/token
security.ssl.internal:
  enabled: true
  truststore: /etc/tidegate/security/ca.pem
high-availability:
  enabled: true
  heartbeat-interval: 5s
  leader-election-interval: 10s
  instance-timeout: 30s
cross-region:
  enabled: true
  primary-region: us-east-1
  known-regions: us-east-1,us-west-2,eu-west-1
  auto-failover: true
  health-check-interval: 30s
  replication-interval: 60s
  region-timeout: 5m
regions:
  us-east-1: { endpoint: "https://tidegate-east.example.com:8081", health-check-path: /health }
  us-west-2: { endpoint: "https://tidegate-west.example.com:8081", health-check-path: /health }
  eu-west-1: { endpoint: "https://tidegate-eu.example.com:8081", health-check-path: /health }
