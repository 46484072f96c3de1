# The JobManagers. Only they may create pods: TaskManagers run the programs of users.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: tidegate-jobmanager
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: tidegate-jobmanager
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, create, delete]
  # Only an event has the reason for which such a pod was evicted.
  - apiGroups: [""]
    resources: [events]
    verbs: [list]
  # An empty ConfigMap is the controller of those pods, which lets nodes be drained.
  - apiGroups: [""]
    resources: [configmaps]
    verbs: [create]
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [tidegate-taskmanager-owner]
    verbs: [update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: tidegate-jobmanager
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: tidegate-jobmanager }
subjects:
  - { kind: ServiceAccount, name: tidegate-jobmanager }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tidegate-jobmanager
spec:
  replicas: 1
  serviceName: tidegate-members
  # A new cluster needs all of its first members together.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: tidegate-jobmanager }
  template:
    metadata:
      labels: { app: tidegate-jobmanager, sidecar.istio.io/inject: "false" }
    spec:
      serviceAccountName: tidegate-jobmanager
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: jobmanager
          image: tidegate
          args: [jobmanager, --directory, /var/lib/tidegate/jobmanager, --url, $(TIDEGATE_JOBMANAGER)]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            - { name: TIDEGATE_JOBMANAGER, value: "https://$(POD_NAME).tidegate-members:8081" }
            - { name: TIDEGATE_CONFIG, value: /etc/tidegate/config/config.yaml }
            - { name: TIDEGATE__SECURITY__SSL__INTERNAL__KEYSTORE, value: /etc/tidegate/security/$(POD_NAME).pem }
            - { name: XDG_STATE_HOME, value: /tmp }
            - { name: TASKMANAGER_DEPLOYMENT_TYPE, value: Kubernetes }
            - { name: TASKMANAGER_MIN_INSTANCES, value: "2" }
            - { name: TASKMANAGER_MAX_INSTANCES, value: "20" }
            # Each TaskManager gets a separate volume at this path.
            - { name: ROCKSDB_DATA_DIR, value: /opt/tidegate/state }
          ports:
            - { name: rest, containerPort: 8081 }
          readinessProbe:
            httpGet: { path: /ready, port: rest, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 2
          # Not /health: it fails without a leader, and a restart doesn't restore a majority.
          livenessProbe:
            tcpSocket: { port: rest }
            periodSeconds: 10
            failureThreshold: 6
          resources:
            requests: { cpu: "1", memory: 2Gi }
            limits: { cpu: "2", memory: 4Gi }
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: record, mountPath: /var/lib/tidegate }
            - { name: config, mountPath: /etc/tidegate/config, readOnly: true }
            # With subPath, renewed certificates would not arrive.
            - { name: security, mountPath: /etc/tidegate/security, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: config
          configMap: { name: tidegate-config }
        - name: security
          secret: { secretName: tidegate-jobmanager, defaultMode: 0440 }
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    # It also holds logs, and the programs that jobs need after a restart of all JobManagers.
    - metadata:
        name: record
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 10Gi }
