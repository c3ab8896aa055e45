{{/*
Errors for the values of chart 0.3.0 that no longer exist, as a JSON array. Their old defaults are accepted, because
`helm upgrade --reuse-values` passes them on.
*/}}
{{- define "dht.removedValueErrors" -}}
{{- $errors := list -}}
{{- if .Values.gateway.auth.existingSecret -}}
{{- $errors = append $errors "gateway.auth.existingSecret was removed with gateway tokens: give each client an access key, put ACCESS_KEY:SECRET_KEY in the rootKey entry of a Secret, and name that in gateway.auth.rootKeySecret. Then set gateway.auth.existingSecret=null. See docs/operations/kubernetes.md#upgrading-from-030" -}}
{{- end -}}
{{- if .Values.gateway.auth.usersSecret -}}
{{- $errors = append $errors "gateway.auth.usersSecret was removed: use declaration.users for new users, and set gateway.auth.usersSecret=null. Existing users and keys remain" -}}
{{- end -}}
{{- if (.Values.canary.tokenSecret).name -}}
{{- $errors = append $errors "canary.tokenSecret was removed: use canary.accessKeySecret, and set canary.tokenSecret.name=null" -}}
{{- end -}}
{{- if ne (toString (default "auto" .Values.canary.api)) "auto" -}}
{{- $errors = append $errors "canary.api was removed: the canary always uses S3, with canary.bucket. Set canary.api=null" -}}
{{- end -}}
{{- $rule := .Values.metrics.prometheusRule -}}
{{- range $old, $new := dict "DhtMoveStuck" "DhtRebalanceStuck" "DhtRingNotSafe" "DhtRedundancyDegraded" -}}
{{- if or (has $old $rule.disabled) (get $rule.overrides $old) -}}
{{- $errors = append $errors (printf "metrics.prometheusRule: the alert name %s was removed: use %s" $old $new) -}}
{{- end -}}
{{- end -}}
{{- toJson $errors -}}
{{- end -}}

{{/* The `data` of the live cluster Secret, as JSON. Empty if there is no API server to query. Never render it. */}}
{{- define "dht.liveSecretData" -}}
{{- get (lookup "v1" "Secret" .Release.Namespace (include "dht.secretName" .)) "data" | default dict | toJson -}}
{{- end -}}

{{/*
Fails the upgrade, before it changes anything, if clients may still depend on a gateway token of release 0.3.0 that
cannot become the root key. Each pod repeats the check, for tools that render without an API server; keep it
equivalent to src/platform/kubernetes/legacy-tokens.ts.
*/}}
{{- define "dht.rejectGatewayTokens" -}}
{{- if not .Values.gateway.auth.anonymous -}}
{{- $data := include "dht.liveSecretData" . | fromJson -}}
{{- $tokens := get $data "tokens" | b64dec | trim -}}
{{- $secret := include "dht.secretName" . -}}
{{- $patch := printf "echo '{\"stringData\":{\"tokens\":\"first:'$FIRST'\"}}' | kubectl -n %s patch secret %s --patch-file /dev/stdin" .Release.Namespace $secret -}}
{{- if eq $tokens "anonymous" -}}
{{- if not (or (get $data "rootKey") .Values.gateway.auth.rootKeySecret) -}}
{{- fail (printf `

The Secret %s disables authentication with "tokens: anonymous", which this release does not support. Nothing has
been changed. Repeat the upgrade with --set gateway.auth.anonymous=true, or enable authentication first:
  FIRST=$(openssl rand -hex 24)
  %s
` $secret $patch) -}}
{{- end -}}
{{- else if and $tokens (not (regexMatch `^first[ \t]*:[ \t]*[!-~]{16,128}$` $tokens)) -}}
{{- fail (printf `

The Secret %s has gateway tokens that would stop working. This release replaces tokens with access keys, and keeps
only a single token named "first", as the root key. Nothing has been changed. While release 0.3.0 is still running:
1. If no token is named "first", add the line first:TOKEN to the "tokens" entry. Only that token can create users.
2. Give each client of another token an access key, with "dht user add" and "dht user grant".
3. Revoke the other tokens. Set FIRST to the token "first", and run:
     %s
4. Wait two minutes, so that every node sees the change, and repeat the upgrade.
See docs/operations/kubernetes.md#upgrading-from-030
` $secret $patch) -}}
{{- end -}}
{{- end -}}
{{- end -}}
