# A highly available cluster: three JobManagers on three nodes. docs/cluster/kubernetes.md explains it.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: tidegate
resources:
  - ../base
  - disruption.yaml
patches:
  - path: jobmanager.yaml
