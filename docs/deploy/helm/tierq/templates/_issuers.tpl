{{/* The issuers of the full hosts, as JSON. An upgrade with --reuse-values lacks newer values. */}}
{{- define "tierq.issuers" -}}
{{- $issuers := (.Values.auth).issuers | default list }}
{{- if ((.Values.auth).cluster).rules }}
{{- $own := dict "issuer" "https://kubernetes.default.svc.cluster.local" "audience" "tierq"
  "jwks_url" "https://kubernetes.default.svc/openid/v1/jwks"
  "ca" "/etc/tierq/cluster/ca.crt" "token_file" "/etc/tierq/cluster/token" }}
{{- $issuers = prepend $issuers (mergeOverwrite $own .Values.auth.cluster) }}
{{- end }}
{{- if and $issuers (not .Values.secrets.operatorToken) }}
{{- fail "auth: login needs a fleet that wants tokens: set secrets.operatorToken" }}
{{- end }}
{{- toJson $issuers }}
{{- end }}
