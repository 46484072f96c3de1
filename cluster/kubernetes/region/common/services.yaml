# The endpoint of this region for users and health checks: any JobManager that is ready.
apiVersion: v1
kind: Service
metadata:
  name: tidegate-jobmanager-cross-region
spec:
  type: LoadBalancer
  selector: { app: tidegate-jobmanager }
  ports:
    - { name: rest, port: 8081, targetPort: rest }
    - { name: rpc, port: 6123, targetPort: rest }
