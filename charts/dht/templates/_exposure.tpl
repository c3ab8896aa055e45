{{/* Non-empty if the argument is an IPv4 or IPv6 range in CIDR notation. */}}
{{- define "dht.isCidr" -}}
{{- $octet := "(25[0-5]|2[0-4][0-9]|1[0-9]{2}|[1-9]?[0-9])" -}}
{{- $groups := "([0-9a-f]{1,4}(:[0-9a-f]{1,4})*)" -}}
{{- if regexMatch (printf `^%s(\.%s){3}/(3[0-2]|[12]?[0-9])$` $octet $octet) . -}}
true
{{- else if regexMatch (printf "^(%s|%s?::%s?)/(12[0-8]|1[01][0-9]|[1-9]?[0-9])$" $groups $groups $groups) (lower .) -}}
{{- $count := len (splitList "/" . | first | splitList ":" | compact) -}}
{{- if ternary (lt $count 8) (eq $count 8) (contains "::" .) }}true{{ end -}}
{{- end -}}
{{- end -}}

{{/* The errors of the Services' source ranges, as a JSON array. */}}
{{- define "dht.sourceRangeErrors" -}}
{{- $errors := list -}}
{{- range $name, $service := dict "gateway" .Values.gateway.service "website" (.Values.website).service -}}
{{- with ($service).loadBalancerSourceRanges -}}
{{- if ne (toString $service.type) "LoadBalancer" -}}
{{- $errors = append $errors (printf "%s.service.loadBalancerSourceRanges requires %s.service.type=LoadBalancer" $name $name) -}}
{{- end -}}
{{- range . -}}
{{- if not (include "dht.isCidr" .) -}}
{{- $errors = append $errors (printf "%s.service.loadBalancerSourceRanges has %q, which is not a CIDR range such as 192.0.2.0/24" $name .) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toJson $errors -}}
{{- end -}}

{{/* By default, ingress-nginx rejects bodies over 1 MiB, spools uploads to disk, and waits 60 s for a response. */}}
{{- define "dht.transferAnnotations" -}}
nginx.ingress.kubernetes.io/proxy-body-size: "0"
nginx.ingress.kubernetes.io/proxy-request-buffering: "off"
nginx.ingress.kubernetes.io/proxy-read-timeout: "3600"
nginx.ingress.kubernetes.io/proxy-send-timeout: "3600"
{{- end -}}
