# The third region: one JobManager for the majority, and no TaskManagers. docs/cluster/kubernetes.md explains it.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: tidegate
resources:
  - ../common
  - services.yaml
components: [../private]
labels:
  - pairs: { app.kubernetes.io/name: tidegate, region: eu-west-1 }
    includeTemplates: true
configMapGenerator:
  - name: tidegate-region
    behavior: merge
    literals:
      - HA_CURRENT_REGION=eu-west-1
      - JOBMANAGER_ROLE=standby-region
      - REGION_ENDPOINT_HOST=tidegate-eu.example.com
      - REGION_ENDPOINT_PORT=8081
patches:
  # The name of a pod chooses its certificate and its URL, so it must differ between regions.
  - target: { kind: StatefulSet }
    patch: '[{ "op": "replace", "path": "/metadata/name", "value": "tidegate-jobmanager-eu" }]'
  # Each other region may drain one of its two. With this one, that would be three of five.
  - target: { kind: PodDisruptionBudget, name: tidegate-jobmanager }
    patch: '[{ "op": "replace", "path": "/spec/maxUnavailable", "value": 0 }]'
replicas:
  - { name: tidegate-jobmanager, count: 1 }
  - { name: tidegate-taskmanager, count: 0 }
