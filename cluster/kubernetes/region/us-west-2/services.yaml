# A load balancer for each JobManager. They must reach each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: tidegate-jobmanager-west-0
spec:
  type: LoadBalancer
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: tidegate-jobmanager-west-0 }
  ports:
    - { name: rest, port: 8081, targetPort: rest }
---
apiVersion: v1
kind: Service
metadata:
  name: tidegate-jobmanager-west-1
spec:
  type: LoadBalancer
  publishNotReadyAddresses: true
  selector: { statefulset.kubernetes.io/pod-name: tidegate-jobmanager-west-1 }
  ports:
    - { name: rest, port: 8081, targetPort: rest }
