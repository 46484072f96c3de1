# A cluster with one JobManager, which starts its own TaskManagers. docs/cluster/kubernetes.md explains it.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: tidegate
resources:
  - namespace.yaml
  - certificates.yaml
  - jobmanager.yaml
  - services.yaml
labels:
  - pairs: { app.kubernetes.io/name: tidegate }
    includeTemplates: true
images:
  - { name: tidegate, newTag: 0.2.0 }
# The name gets a hash of the files, so each change starts a rolling update.
configMapGenerator:
  - name: tidegate-config
    files: [config.yaml, taskmanager.yaml]
