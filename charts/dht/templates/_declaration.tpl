{{/* The content of the declaration file, without its final newline. */}}
{{- define "dht.declaration" -}}
{{- $declaration := deepCopy (default (dict) .Values.declaration) -}}
{{- $revision := default .Release.Revision $declaration.revision -}}
{{- if not (include "dht.isDeclared" .) -}}
{{- $declaration = dict "empty" true -}}
{{- /* With the checksum to order it, an empty file need not change with every upgrade. */ -}}
{{- $revision = ternary 1 $revision .Values.kubernetes.enabled -}}
{{- else if include "dht.hasOwnDeclarationFile" . -}}
{{- fail "declaration and DHT_DECLARATION_FILE are both set: set only one of them" -}}
{{- else if not (or .Values.kubernetes.enabled $declaration.revision (include "dht.isConnected" .)) -}}
{{- fail "With kubernetes.enabled=false, helm template requires declaration.revision. Raise it with every change: the nodes cannot otherwise tell which declaration is newer" -}}
{{- end -}}
{{- $_ := set $declaration "revision" (int64 $revision) -}}
{{- range $user := $declaration.users -}}
{{- $keys := list -}}
{{- range $user.keys -}}
{{- if or (eq (empty .existingSecret) (empty .generatedSecret)) (and .generatedSecret .existingSecretKey) -}}
{{- fail (printf "declaration: access key %s needs either generatedSecret, or existingSecret with an optional existingSecretKey" .accessKey) -}}
{{- end -}}
{{- $secret := include "dht.resolveSecret" (list $ (default .existingSecret .generatedSecret)) -}}
{{- if .generatedSecret -}}
{{- $keys = append $keys (dict "accessKey" .accessKey "generatedSecret" $secret) -}}
{{- else -}}
{{- $file := printf "/etc/dht/declared-secrets/%s/%s" $secret (default "secretKey" .existingSecretKey) -}}
{{- $keys = append $keys (dict "accessKey" .accessKey "secretKeyFile" $file) -}}
{{- end -}}
{{- end -}}
{{- $_ := set $user "keys" $keys -}}
{{- end -}}
{{- toPrettyJson $declaration -}}
{{- end -}}

{{/* A node applies its file only if it has this checksum, so a pod with an outdated volume undoes nothing. */}}
{{- define "dht.declarationAnnotations" -}}
{{- if not (include "dht.hasOwnDeclarationFile" .) -}}
dht/declaration-checksum: {{ printf "%s\n" (include "dht.declaration" .) | sha256sum | quote }}
{{- end -}}
{{- end -}}

{{/* Non-empty if the values give the nodes another declaration file than the chart's. */}}
{{- define "dht.hasOwnDeclarationFile" -}}
{{- if (.Values.config).DHT_DECLARATION_FILE }}true{{ end -}}
{{- range .Values.extraEnv }}{{ if eq .name "DHT_DECLARATION_FILE" }}true{{ end }}{{ end -}}
{{- end -}}
