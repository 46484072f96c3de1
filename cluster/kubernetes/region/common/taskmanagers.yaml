# The TaskManagers of this region. A standby region needs as many free slots as the jobs that it takes over.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: tidegate-taskmanager
spec:
  replicas: 3
  # A region without TaskManagers counts as lost, so an old one goes only after a new one has reported for a while.
  minReadySeconds: 30
  strategy:
    rollingUpdate: { maxUnavailable: 0, maxSurge: 1 }
  selector:
    matchLabels: { app: tidegate-taskmanager }
  template:
    metadata:
      labels: { app: tidegate-taskmanager, sidecar.istio.io/inject: "false" }
      annotations: { cluster-autoscaler.kubernetes.io/safe-to-evict: "true" }
    spec:
      # The programs of users run here.
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: tidegate-taskmanager }
      containers:
        - name: taskmanager
          image: tidegate
          args: [taskmanager, --directory, /var/lib/tidegate/taskmanager, --host, $(POD_IP), --region, $(REGION), --slots, "1"]
          envFrom:
            # AWS_* and the other variables whose values differ between regions.
            - secretRef: { name: tidegate-environment, optional: true }
          env:
            - name: POD_IP
              valueFrom:
                fieldRef: { fieldPath: status.podIP }
            - name: REGION
              valueFrom:
                configMapKeyRef: { name: tidegate-region, key: HA_CURRENT_REGION }
            - name: TIDEGATE__JOBMANAGER__MEMBERS
              valueFrom:
                configMapKeyRef: { name: tidegate-region, key: TIDEGATE__JOBMANAGER__MEMBERS }
            - { name: TIDEGATE_CONFIG, value: /etc/tidegate/security/config.yaml }
            - { name: ROCKSDB_DATA_DIR, value: /opt/tidegate/state }
          readinessProbe:
            exec:
              command: [test, -e, /var/lib/tidegate/taskmanager/ready]
            timeoutSeconds: 5
          resources:
            requests: { cpu: "1", memory: 2Gi }
            limits: { cpu: "1", memory: 2Gi }
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: security, mountPath: /etc/tidegate/security, readOnly: true }
            - { name: home, mountPath: /var/lib/tidegate }
            - { name: state, mountPath: /opt/tidegate/state }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: security
          secret: { secretName: tidegate-taskmanager, defaultMode: 0440 }
        - { name: home, emptyDir: {} }
        - { name: state, emptyDir: {} }
        - { name: tmp, emptyDir: {} }
