# Fits a cluster onto one small machine, and gives its TaskManagers a shared volume for checkpoints.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
resources: [checkpoints.yaml]
configMapGenerator:
  - name: tidegate-config
    behavior: merge
    files: [taskmanager.yaml]
patches:
  - patch: |
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: { name: tidegate-jobmanager }
      spec:
        template:
          spec:
            containers:
              - name: jobmanager
                env:
                  - { name: TASKMANAGER_MIN_INSTANCES, value: "1" }
                  - { name: TIDEGATE__TASKMANAGER__MEMORY__PROCESS__SIZE, value: 512 MB }
                  - { name: TIDEGATE__KUBERNETES__TASKMANAGER__DISK__SIZE, value: 500 MB }
                  - { name: TIDEGATE__TASKMANAGER__DATA__BIND_PORT, value: 6200-6220 }
                resources:
                  requests: { cpu: 200m, memory: 256Mi }
