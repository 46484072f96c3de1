apiVersion: v1
kind: Pod
spec:
  securityContext: { fsGroupChangePolicy: OnRootMismatch }
  topologySpreadConstraints:
    - topologyKey: kubernetes.io/hostname
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: { app: tidegate-taskmanager }
  containers:
    - name: taskmanager
      resources:
        requests: { cpu: 200m }
      volumeMounts:
        - { name: checkpoints, mountPath: /checkpoints }
  volumes:
    - name: security
      secret: { secretName: tidegate-taskmanager, defaultMode: 0440 }
    - name: checkpoints
      persistentVolumeClaim: { claimName: checkpoints }
