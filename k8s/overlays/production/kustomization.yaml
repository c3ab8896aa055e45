# Five nodes with HTTPS and a NetworkPolicy. Create the TLS Secret first:
#   kubectl -n dht create secret tls dht-gateway-tls --cert=tls.crt --key=tls.key
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../../base
  - networkpolicy.yaml
patches:
  - target:
      kind: StatefulSet
      name: dht
    patch: |
      - op: replace
        path: /spec/replicas
        value: 5
      - op: replace
        path: /spec/volumeClaimTemplates/0/spec/resources/requests/storage
        value: 100Gi
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value:
          name: DHT_TLS_CERT_FILE
          value: /etc/dht/gateway-tls/tls.crt
      - op: add
        path: /spec/template/spec/containers/0/env/-
        value:
          name: DHT_TLS_KEY_FILE
          value: /etc/dht/gateway-tls/tls.key
      - op: add
        path: /spec/template/spec/containers/0/volumeMounts/-
        value:
          name: gateway-tls
          mountPath: /etc/dht/gateway-tls
          readOnly: true
      - op: add
        path: /spec/template/spec/volumes/-
        value:
          name: gateway-tls
          secret:
            secretName: dht-gateway-tls
