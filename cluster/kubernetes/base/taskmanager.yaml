# The template for the pods of TaskManagers. It may have any field of a pod but restartPolicy.
apiVersion: v1
kind: Pod
spec:
  topologySpreadConstraints:
    - topologyKey: kubernetes.io/hostname
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: { app: tidegate-taskmanager }
  containers:
    - name: taskmanager
