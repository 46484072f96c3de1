# The part that all regions share. Apply the folder of a region: docs/cluster/kubernetes.md explains it.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: tidegate
resources:
  - ../../base
  - disruption.yaml
  - services.yaml
  - taskmanagers.yaml
labels:
  - pairs: { app.kubernetes.io/name: tidegate }
    includeTemplates: true
images:
  - { name: tidegate, newTag: 0.2.0 }
configMapGenerator:
  - name: tidegate-config
    behavior: replace
    files: [config.yaml]
  # The folder of each region adds its own variables.
  - name: tidegate-region
    envs: [members.env]
patches:
  - path: jobmanager.yaml
  - path: certificates.yaml
  # These JobManagers create no pods.
  - patch: |
      $patch: delete
      apiVersion: rbac.authorization.k8s.io/v1
      kind: Role
      metadata: { name: tidegate-jobmanager }
  - patch: |
      $patch: delete
      apiVersion: rbac.authorization.k8s.io/v1
      kind: RoleBinding
      metadata: { name: tidegate-jobmanager }
