# Keeps a JobManager and the TaskManagers of this region while nodes are drained.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: tidegate-jobmanager
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: tidegate-jobmanager }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: tidegate-taskmanager
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: tidegate-taskmanager }
