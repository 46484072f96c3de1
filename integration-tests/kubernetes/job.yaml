# Submits a job as docs/cluster/kubernetes.md describes it. The test listens at the address of the control plane.
apiVersion: batch/v1
kind: Job
metadata:
  name: ticks
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      securityContext: { runAsNonRoot: true, seccompProfile: { type: RuntimeDefault } }
      containers:
        - name: submit
          image: ticks:1
          args: [--jobmanager=https://tidegate:8081, --detach, --server=10.244.0.1:7000, --checkpoint-dir=/checkpoints, --checkpoint-interval=1000]
          env: [{ name: TIDEGATE_CONFIG, value: /client/config.yaml }]
          volumeMounts: [{ name: client, mountPath: /client }]
          securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
      volumes: [{ name: client, secret: { secretName: tidegate-client } }]
