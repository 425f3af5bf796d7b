{{/* Refuses values that the schema admits, but whose file `tierq config check` would refuse, or that cannot work. */}}
{{- define "tierq.checkValues" -}}
{{- $secrets := .Values.secrets }}
{{- if lt (add .Values.full.replicas .Values.witness.replicas) 3 }}
{{- fail "two full hosts need a witness: set witness.replicas=1 or full.replicas=3" }}
{{- end }}
{{- $trail := .Values.trail | default dict }}
{{- if and (or $trail.tenant $trail.queue $trail.required $trail.create) (not (and $trail.tenant $trail.queue)) }}
{{- fail "trail: name both trail.tenant and trail.queue" }}
{{- end }}
{{- if and $trail.required (not $secrets.operatorToken) }}
{{- fail "trail.required: only an operator's token can repair a stalled audit log: set secrets.operatorToken" }}
{{- end }}
{{- range $key := list "host" "hosts" "single" "data" "admin" "insecure" "listen" "forward_consumers" "tls" "api_tls"
  "auth" "stop" "trail" }}
{{- if hasKey $.Values.config $key }}{{ fail (printf "config.%s: the chart sets this key: remove it" $key) }}{{ end }}
{{- end }}
{{- if (.Values.config).tls_require_host_ids }}
{{- fail "config.tls_require_host_ids: the chart's hosts share one certificate: remove the key" }}
{{- end }}
{{- $issuers := include "tierq.issuers" . | fromJsonArray }}
{{- if gt (len $issuers) 16 }}{{ fail "auth.issuers: list at most 16 issuers, counting auth.cluster" }}{{ end }}
{{- $seen := dict }}
{{- range $issuer := $issuers }}
{{- $key := printf "issuer %q with the audience %q" $issuer.issuer $issuer.audience }}
{{- if hasKey $seen $key }}{{ fail (printf "auth: the %s is listed twice: join the rules" $key) }}{{ end }}
{{- $_ := set $seen $key true }}
{{- include "tierq.checkIssuer" (dict "issuer" $issuer "secrets" $secrets) }}
{{- end }}
{{- end }}

{{/* It takes `issuer` and `secrets`. */}}
{{- define "tierq.checkIssuer" -}}
{{- $i := .issuer }}
{{- $at := printf "auth: issuer %q" $i.issuer }}
{{- $url := $i.jwks_url | default $i.issuer }}
{{- $safeURL := "^(https://[^/@: ][^/@ ]*|http://(localhost|127[.0-9]+)(:[0-9]+)?)(/|$)" }}
{{- if and $i.jwks_file (or $i.jwks_url $i.ca $i.token_file) }}
{{- fail (printf "%s: with jwks_file the host fetches nothing: remove jwks_url, ca and token_file" $at) }}
{{- else if and $i.token_file (not $i.jwks_url) }}
{{- fail (printf "%s: token_file needs jwks_url, which is the only address that gets the token" $at) }}
{{- else if not (or $i.jwks_file (regexMatch $safeURL $url)) }}
{{- fail (printf "%s: %q is not an https:// URL: correct it, or set jwks_url or jwks_file" $at $url) }}
{{- end }}
{{- range $path := compact (list $i.jwks_file $i.ca $i.token_file) }}
{{- if and (hasPrefix "/etc/tierq/issuers/" $path) (not $.secrets.issuers) }}
{{- fail (printf "%s: %s is not in the pod: set secrets.issuers" $at $path) }}
{{- else if not (hasPrefix "/" $path) }}
{{- fail (printf "%s: %s is not in the pod: put it into secrets.issuers, and write /etc/tierq/issuers/KEY" $at $path) }}
{{- end }}
{{- end }}
{{- range $rule := $i.rules }}
{{- $roles := splitList "," ($rule.role | default "" | lower | replace " " "") }}
{{- $at := printf "%s, rule for %s=%s" $at $rule.claim $rule.value }}
{{- if not (or $rule.tenant (has "operator" $roles) (has "backup" $roles)) }}
{{- fail (printf "%s: add its tenant, which only the roles operator and backup may leave out" $at) }}
{{- else if and (has "backup" $roles) (ne ($rule.tenant | default "default") "default") }}
{{- fail (printf "%s: the role backup saves all tenants: remove its tenant" $at) }}
{{- end }}
{{- end }}
{{- end }}
