{{/* Each of these templates takes .Values.vault, except dht.vaultVolume, which takes the root. */}}
{{- define "dht.validateVault" -}}
{{- if not .address }}
{{- if or .tokenSecret .kubernetes.role .caSecret .namespace }}
{{- fail "vault.address is required with the other vault values" }}
{{- end }}
{{- else if eq (empty .tokenSecret) (empty .kubernetes.role) }}
{{- fail "vault.address requires exactly one of vault.tokenSecret and vault.kubernetes.role" }}
{{- else if and (hasPrefix "http:" .address) (or .caSecret (not .allowHttp)) }}
{{- fail "vault.address needs an https URL, or vault.allowHttp without vault.caSecret" }}
{{- end }}
{{- end }}

{{- define "dht.vaultEnv" -}}
{{- $env := dict "ADDRESS" .address "NAMESPACE" .namespace "MOUNT" .mount "KEY" .key "ALLOW_HTTP" .allowHttp "CACHE_DURATION" (int .cacheDuration) }}
{{- if .tokenSecret }}
{{- $_ := set $env "TOKEN_FILE" "/etc/dht/vault/token" }}
{{- else }}
{{- $_ := merge $env (dict "KUBERNETES_ROLE" .kubernetes.role "KUBERNETES_MOUNT" .kubernetes.mount "KUBERNETES_TOKEN_FILE" "/etc/dht/vault/token") }}
{{- end }}
{{- if .caSecret }}
{{- $_ := set $env "CA_FILE" "/etc/dht/vault/ca.crt" }}
{{- end }}
{{- range $name, $value := $env }}
{{- if $value }}
- name: DHT_VAULT_{{ $name }}
  value: {{ $value | quote }}
{{- end }}
{{- end }}
{{- end }}

{{/* The token's Secret is optional, because an operator that fills it from Vault cannot do so while Vault is down. */}}
{{- define "dht.vaultVolume" -}}
- name: vault
  projected:
    sources:
      {{- with include "dht.resolveSecret" (list $ .Values.vault.tokenSecret) }}
      - secret:
          name: {{ . | quote }}
          optional: true
          items:
            - key: token
              path: token
      {{- else }}
      - serviceAccountToken:
          audience: {{ .Values.vault.kubernetes.audience | quote }}
          expirationSeconds: 3600
          path: token
      {{- end }}
      {{- with include "dht.resolveSecret" (list $ .Values.vault.caSecret) }}
      - secret:
          name: {{ . | quote }}
          items:
            - key: ca.crt
              path: ca.crt
      {{- end }}
{{- end }}
