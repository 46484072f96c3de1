# The address for users: any JobManager that is ready.
apiVersion: v1
kind: Service
metadata:
  name: tidegate
spec:
  selector: { app: tidegate-jobmanager }
  ports:
    - { name: rest, port: 8081, targetPort: rest }
    # One server has both, and certificates identify its callers.
    - { name: rpc, port: 6123, targetPort: rest }
---
# A name for each JobManager.
apiVersion: v1
kind: Service
metadata:
  name: tidegate-members
spec:
  clusterIP: None
  # JobManagers must reach each other to become ready.
  publishNotReadyAddresses: true
  selector: { app: tidegate-jobmanager }
  ports:
    - { name: rest, port: 8081, targetPort: rest }
