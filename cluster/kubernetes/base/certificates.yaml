# A Job creates the missing certificates, and a CronJob renews them each month. They are valid for a year.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: tidegate-certificates
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: tidegate-certificates
rules:
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [tidegate-authority, tidegate-jobmanager, tidegate-taskmanager, tidegate-client]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: tidegate-certificates
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: tidegate-certificates }
subjects:
  - { kind: ServiceAccount, name: tidegate-certificates }
---
apiVersion: batch/v1
kind: Job
metadata:
  name: tidegate-certificates
spec:
  # A Job can't be changed, so it must be gone before the next `kubectl apply`.
  ttlSecondsAfterFinished: 0
  template:
    metadata:
      labels: { sidecar.istio.io/inject: "false" }
    spec:
      serviceAccountName: tidegate-certificates
      restartPolicy: OnFailure
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: certificates
          image: tidegate
          args:
            - cluster
            - init
            - --secret=tidegate
            - --host=tidegate-jobmanager-0.tidegate-members
            - --host=tidegate-jobmanager-1.tidegate-members
            - --host=tidegate-jobmanager-2.tidegate-members
          resources:
            requests: { cpu: 10m, memory: 128Mi }
            limits: { cpu: "1", memory: 128Mi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: tidegate-renewal
spec:
  schedule: "0 3 1 * *"
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      template:
        metadata:
          labels: { sidecar.istio.io/inject: "false" }
        spec:
          serviceAccountName: tidegate-certificates
          restartPolicy: OnFailure
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            seccompProfile: { type: RuntimeDefault }
          containers:
            - name: certificates
              image: tidegate
              args:
                - cluster
                - init
                - --renew
                - --secret=tidegate
                - --host=tidegate-jobmanager-0.tidegate-members
                - --host=tidegate-jobmanager-1.tidegate-members
                - --host=tidegate-jobmanager-2.tidegate-members
              resources:
                requests: { cpu: 10m, memory: 128Mi }
                limits: { cpu: "1", memory: 128Mi }
              securityContext:
                readOnlyRootFilesystem: true
                allowPrivilegeEscalation: false
                capabilities: { drop: [ALL] }
