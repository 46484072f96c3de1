apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: tidegate-jobmanager
spec:
  # Before you lower this, remove the members with `tidegate members --remove`.
  replicas: 2
  template:
    spec:
      automountServiceAccountToken: false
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
          envFrom:
            - configMapRef: { name: tidegate-region }
          env:
            # This one must come before the variables that use it.
            - name: POD_NAME
            # The name of the pod's load balancer: other regions can't reach the address of a pod.
            - { name: TIDEGATE_JOBMANAGER, value: "https://$(POD_NAME).example.com:8081" }
            # A leader can create pods only in its own region, so a Deployment runs the TaskManagers.
            - { name: TASKMANAGER_DEPLOYMENT_TYPE, $patch: delete }
            - { name: TASKMANAGER_MIN_INSTANCES, $patch: delete }
            - { name: TASKMANAGER_MAX_INSTANCES, $patch: delete }
