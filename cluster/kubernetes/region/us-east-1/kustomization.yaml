# The primary region: two JobManagers, and TaskManagers. docs/cluster/kubernetes.md explains it.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: tidegate
resources:
  - ../common
  - services.yaml
components: [../private]
labels:
  - pairs: { app.kubernetes.io/name: tidegate, region: us-east-1 }
    includeTemplates: true
configMapGenerator:
  - name: tidegate-region
    behavior: merge
    literals:
      - HA_CURRENT_REGION=us-east-1
      - JOBMANAGER_ROLE=primary
      - REGION_ENDPOINT_HOST=tidegate-east.example.com
      - REGION_ENDPOINT_PORT=8081
patches:
  # The name of a pod chooses its certificate and its URL, so it must differ between regions.
  - target: { kind: StatefulSet }
    patch: '[{ "op": "replace", "path": "/metadata/name", "value": "tidegate-jobmanager-east" }]'
