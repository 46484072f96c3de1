namespace: tidegate
resources: [../../../cluster/kubernetes/base]
components: [../small]
