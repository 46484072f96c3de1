apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tidegate-jobmanager
spec:
  # Before you lower this, remove the members with `tidegate members --remove`.
  replicas: 3
  template:
    spec:
      # With DoNotSchedule, no JobManager would start on nodes without a zone.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: tidegate-jobmanager }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: tidegate-jobmanager }
      containers:
        - name: jobmanager
          env:
            - { name: HA_ENABLED, value: "true" }
            - name: TIDEGATE__JOBMANAGER__MEMBERS
              value: >-
                https://tidegate-jobmanager-0.tidegate-members:8081,
                https://tidegate-jobmanager-1.tidegate-members:8081,
                https://tidegate-jobmanager-2.tidegate-members:8081
            - { name: TASKMANAGER_MIN_INSTANCES, value: "3" }
            - { name: TASKMANAGER_MAX_INSTANCES, value: "50" }
          resources:
            requests: { cpu: "2", memory: 4Gi }
            limits: { cpu: "4", memory: 8Gi }
