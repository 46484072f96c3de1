namespace: tidegate
resources: [../../../cluster/kubernetes/ha]
components: [../small]
