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

{{/* The common mistakes that the schema cannot explain, as a JSON array. The nodes check the rest, such as statements. */}}
{{- define "dht.declarationErrors" -}}
{{- $errors := list -}}
{{- $declaration := default dict .Values.declaration -}}
{{- $names := list -}}
{{- $documents := dict -}}
{{- range $declaration.users -}}
{{- $user := printf "user %s" .name -}}
{{- $names = append $names $user -}}
{{- if has .name (list "root" "operator" "anonymous" "lifecycle") -}}
{{- $errors = append $errors (printf "declaration: %s has a reserved name" $user) -}}
{{- end -}}
{{- range .keys }}{{ $names = append $names (printf "access key %s" .accessKey) }}{{ end -}}
{{- range .grants -}}
{{- if or (not (regexMatch "^$|/" .resource)) (regexMatch "^(arn|s3):|[*]$" .resource) -}}
{{- $errors = append $errors (printf "declaration: %s has the resource %q: write BUCKET/, BUCKET/PREFIX or \"\" for all buckets, without a wildcard" $user .resource) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- range $declaration.groups }}{{ $names = append $names (printf "group %s" .name) }}{{ end -}}
{{- range $declaration.policies -}}
{{- $names = append $names (printf "policy %s" .name) -}}
{{- $_ := set $documents (printf "policy %s" .name) .document -}}
{{- end -}}
{{- range $declaration.buckets -}}
{{- $bucket := printf "bucket %s" .name -}}
{{- $names = append $names $bucket -}}
{{- if regexMatch "[.][.-]|-[.]|^[0-9]+([.][0-9]+){3}$" .name -}}
{{- $errors = append $errors (printf "declaration: %s must have a DNS name that is not an IP address" $bucket) -}}
{{- end -}}
{{- if hasKey . "policy" }}{{ $_ := set $documents (printf "the policy of %s" $bucket) .policy }}{{ end -}}
{{- if and (hasKey . "policy") (hasKey . "anonymous") -}}
{{- $errors = append $errors (printf "declaration: %s has both anonymous and policy" $bucket) -}}
{{- end -}}
{{- if and .objectLock (hasKey . "versioning") (not .versioning) -}}
{{- $errors = append $errors (printf "declaration: the objectLock of %s requires versioning" $bucket) -}}
{{- end -}}
{{- range .lifecycle -}}
{{- $rule := printf "lifecycle rule %s of %s" .id $bucket -}}
{{- $names = append $names $rule -}}
{{- if not (or .expireDays .expireDeleteMarkers .noncurrentDays .abortUploadsDays) -}}
{{- $errors = append $errors (printf "declaration: %s needs expireDays, expireDeleteMarkers, noncurrentDays or abortUploadsDays" $rule) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- range $name, $document := $documents -}}
{{- if kindIs "string" $document }}{{ $document = fromJson $document }}{{ end -}}
{{- if not (hasKey $document "Statement") -}}
{{- $errors = append $errors (printf "declaration: %s must be a JSON policy document with a Statement" $name) -}}
{{- end -}}
{{- end -}}
{{- $seen := dict -}}
{{- range $names -}}
{{- if hasKey $seen . }}{{ $errors = append $errors (printf "declaration: %s is listed twice" .) }}{{ end -}}
{{- $_ := set $seen . true -}}
{{- end -}}
{{- toJson $errors -}}
{{- end -}}
