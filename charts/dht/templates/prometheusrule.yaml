{{- $options := .Values.metrics.prometheusRule }}
{{- if $options.enabled }}
{{- /* Not rendered with tpl, which would consume the Prometheus templates. Only the selectors are substituted. */}}
{{- $nodeMatcher := printf "\"%s\",namespace=\"%s\"" (include "dht.fullname" .) .Release.Namespace }}
{{- $text := .Files.Get "files/rules.yaml" | replace "job=\"dht\"" (printf "job=%s" $nodeMatcher) | replace "statefulset=\"dht\"" (printf "statefulset=%s" $nodeMatcher) }}
{{- $known := dict }}
{{- $groups := list }}
{{- range $group := (fromYaml $text).groups }}
{{- $rules := list }}
{{- range $rule := $group.rules }}
{{- if hasKey $rule "alert" }}
{{- $_ := set $known $rule.alert true }}
{{- $override := default (dict) (get $options.overrides $rule.alert) }}
{{- with $override.for }}{{ $_ := set $rule "for" . }}{{ end }}
{{- with $override.severity }}{{ $_ := set $rule.labels "severity" . }}{{ end }}
{{- $_ := set $rule "labels" (merge $rule.labels $options.alertLabels) }}
{{- with $options.runbookUrl }}{{ $_ := set $rule.annotations "runbook_url" (printf "%s#%s" . (splitList "#" $rule.annotations.runbook | last)) }}{{ end }}
{{- with $options.runbookBaseUrl }}{{ $_ := set $rule.annotations "runbook_url" (printf "%s/%s.md" (trimSuffix "/" .) $rule.alert) }}{{ end }}
{{- end }}
{{- if not (and (hasKey $rule "alert") (has $rule.alert $options.disabled)) }}
{{- $rules = append $rules $rule }}
{{- end }}
{{- end }}
{{- if $rules }}
{{- $groups = append $groups (dict "name" $group.name "rules" $rules) }}
{{- end }}
{{- end }}
{{- range concat $options.disabled (keys $options.overrides | sortAlpha) }}
{{- if not (hasKey $known .) }}{{ fail (printf "metrics.prometheusRule: unknown alert %s" .) }}{{ end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "dht.metadata" (dict "root" . "name" (include "dht.fullname" .) "labels" $options.labels "namespace" $options.namespace) | nindent 2 }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
{{- end }}
