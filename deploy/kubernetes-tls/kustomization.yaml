# The cluster of ../kubernetes with TLS and users: kubectl apply -k deploy/kubernetes-tls
# docs/kubernetes.md says which secrets it needs.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../kubernetes]
patches:
  - path: dkv.yaml
  - path: zookeeper.yaml
