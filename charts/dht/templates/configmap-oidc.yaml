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
{{- /* With an invalid file, running nodes would keep their previous providers, and then fail to restart. */}}
{{- $names := list }}
{{- range $providers }}
{{- if has .name $names }}
{{- fail (printf "oidc: two providers are named %s" .name) }}
{{- end }}
{{- $names = append $names .name }}
{{- if not (or .issuer (and .tokenFile .jwksUrl (not .console))) }}
{{- fail (printf "oidc: provider %s needs an issuer" .name) }}
{{- end }}
{{- if not (ternary .groupsClaim .audiences (hasKey . "console")) }}
{{- fail (printf "oidc: provider %s needs %s" .name (ternary "groupsClaim" "audiences or console" (hasKey . "console"))) }}
{{- end }}
{{- $url := default "" (ternary .issuer .jwksUrl (or (not .jwksUrl) (hasKey . "console"))) }}
{{- if not (or .allowHttp (regexMatch "^(https://|http://(localhost|127[.]0[.]0[.]1)[:/])" $url)) }}
{{- fail (printf "oidc: provider %s needs an https URL, or allowHttp" .name) }}
{{- end }}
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
