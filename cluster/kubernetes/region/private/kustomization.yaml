# Keeps all load balancers off the internet: they lead to the cluster's record, and to the upload of programs.
apiVersion: kustomize.config.k8s.io/v1alpha1
kind: Component
patches:
  - target: { kind: Service, name: tidegate-jobmanager-.* }
    patch: |
      apiVersion: v1
      kind: Service
      metadata:
        name: each
        annotations:
          service.beta.kubernetes.io/aws-load-balancer-internal: "true"
          service.beta.kubernetes.io/aws-load-balancer-scheme: internal
          service.beta.kubernetes.io/azure-load-balancer-internal: "true"
          networking.gke.io/load-balancer-type: Internal
          # Otherwise GKE admits only callers in the same region.
          networking.gke.io/internal-load-balancer-allow-global-access: "true"
      spec:
        # For clouds that know none of these annotations.
        loadBalancerSourceRanges: [10.0.0.0/8, 100.64.0.0/10, 172.16.0.0/12, 192.168.0.0/16]
