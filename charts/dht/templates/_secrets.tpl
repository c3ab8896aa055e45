{{/* Evaluates a Secret name from the values as a template. Takes a list of the root and the name, which may be unset. */}}
{{- define "dht.resolveSecret" -}}
{{- $root := first . -}}
{{- with last . -}}
{{- $name := tpl . $root | trim -}}
{{- if or (gt (len $name) 253) (not (regexMatch "^[a-z0-9]([a-z0-9-]*[a-z0-9])?([.][a-z0-9]([a-z0-9-]*[a-z0-9])?)*$" $name)) -}}
{{- fail (printf "Invalid Secret name %q (from %q): expected lowercase letters, digits, hyphens and dots" $name .) -}}
{{- end -}}
{{- $name -}}
{{- end -}}
{{- end -}}

{{/* The names of the user's own Secrets, which the nodes must never write, as a JSON array. */}}
{{- define "dht.suppliedSecrets" -}}
{{- $names := include "dht.declaredSecrets" . | fromJsonArray -}}
{{- with .Values -}}
{{- $values := list .cluster.existingSecret .gateway.auth.rootKeySecret .gateway.tls.existingSecret .brokersSecret .oidc.existingSecret .vault.tokenSecret .vault.caSecret .metrics.tokenSecret (.minio).secret -}}
{{- range .webhooks }}{{ $values = concat $values (list (.authTokenSecret).name (.endpointSecret).name) }}{{ end -}}
{{- range compact $values }}{{ $names = append $names (include "dht.resolveSecret" (list $ .)) }}{{ end -}}
{{- end -}}
{{- toJson $names -}}
{{- end -}}

{{/* Maps the names of the generated Secrets to their access key IDs, as a JSON object. */}}
{{- define "dht.generatedSecrets" -}}
{{- $secrets := dict -}}
{{- $taken := append (include "dht.suppliedSecrets" . | fromJsonArray) (include "dht.secretName" .) -}}
{{- range (.Values.declaration).users }}{{ range $key := .keys -}}
{{- with include "dht.resolveSecret" (list $ .generatedSecret) -}}
{{- if not $.Values.kubernetes.enabled -}}
{{- fail "declaration: generatedSecret requires kubernetes.enabled, because the nodes store the secret key through the Kubernetes API" -}}
{{- else if or (hasKey $secrets .) (has . $taken) -}}
{{- fail (printf "declaration: the generatedSecret %s of access key %s is already in use: give each key a Secret of its own" . $key.accessKey) -}}
{{- end -}}
{{- $_ := set $secrets . $key.accessKey -}}
{{- end -}}
{{- end }}{{ end -}}
{{- toJson $secrets -}}
{{- end -}}
