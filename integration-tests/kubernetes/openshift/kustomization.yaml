resources: [../../../cluster/kubernetes/region/us-east-1]
components: [../../../cluster/kubernetes/openshift]
