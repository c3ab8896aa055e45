{{- if and .Values.oidc.kubernetes.enabled (not .Values.kubernetes.enabled) }}
{{- fail "oidc.kubernetes.enabled requires kubernetes.enabled" }}
{{- end }}
{{- $providers := .Values.oidc.providers }}
{{- if .Values.oidc.kubernetes.enabled }}
{{- /* By default, Kubernetes lets every service account read the signing keys, so no role is needed. */}}
{{- $account := "/var/run/secrets/kubernetes.io/serviceaccount" }}
{{- $provider := dict "name" "kubernetes" "audiences" (list .Values.oidc.kubernetes.audience) "jwksUrl" "https://kubernetes.default.svc/openid/v1/jwks" "caFile" (printf "%s/ca.crt" $account) "tokenFile" (printf "%s/token" $account) }}
{{- $providers = append $providers $provider }}
{{- end }}
{{- if $providers }}
# The nodes reload this file, so a change needs no restart.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "dht.metadata" (dict "root" . "name" (printf "%s-oidc" (include "dht.fullname" .))) | nindent 2 }}
data:
  providers.json: |
    {{- toPrettyJson $providers | nindent 4 }}
{{- end }}
