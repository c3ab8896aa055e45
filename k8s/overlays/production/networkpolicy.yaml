---
# Source: dht/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: dht
  namespace: dht
  labels:
    helm.sh/chart: dht-0.8.0
    app.kubernetes.io/name: dht
    app.kubernetes.io/instance: dht
    app.kubernetes.io/version: "0.8.0"
    app.kubernetes.io/managed-by: Helm
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: dht
      app.kubernetes.io/instance: dht
      app.kubernetes.io/component: node
  policyTypes: ["Ingress", "Egress"]
  ingress:
    # Traffic between nodes and from the release's test pods.
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: dht
              app.kubernetes.io/instance: dht
        - podSelector:
            matchLabels:
              dht/test-of: "dht"
      ports:
        - port: peer
        - port: admin
        - port: http
    - ports:
        - port: http
        - port: console
  egress:
    # Cluster DNS and NodeLocal DNSCache, which has a link-local address.
    - ports:
        - port: 53
          protocol: UDP
        - port: 53
          protocol: TCP
    # OpenShift's DNS Service maps port 53 to 5353, and policies apply after that translation. Elsewhere, no pod matches.
    - to:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: openshift-dns
          podSelector:
            matchLabels:
              dns.operator.openshift.io/daemonset-dns: default
      ports:
        - port: 5353
          protocol: UDP
        - port: 5353
          protocol: TCP
    - to:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: dht
              app.kubernetes.io/instance: dht
      ports:
        - port: peer
    # The API server. Policies apply after Service address translation, so match its backend ports on any destination.
    - ports:
        - port: 443
        - port: 6443
