# Keeps a majority while nodes are drained. TaskManagers need no budget: their jobs move before they exit.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: tidegate-jobmanager
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: tidegate-jobmanager }
