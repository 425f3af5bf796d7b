{{/* Refuses the values that the schema admits, but whose file `tierq config check` would refuse or warn of. */}}
{{- define "tierq.checkValues" -}}
{{- $secrets := .Values.secrets }}
{{- if lt (add .Values.full.replicas .Values.witness.replicas) 3 }}
{{- fail "two full hosts need a witness: set witness.replicas=1 or full.replicas=3" }}
{{- end }}
{{- /* A running fleet cannot turn TLS on, so an upgrade passes, and NOTES.txt warns. */}}
{{- if and $secrets.operatorToken (not (or $secrets.tls .Values.allowTokensWithoutTLS .Release.IsUpgrade)) }}
{{- fail (print "secrets.tls: without TLS between the hosts, whoever reaches a peer port needs no token: "
  "set secrets.tls, or allowTokensWithoutTLS=true for a fleet that already runs without it") }}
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
{{- if not $.Release.IsUpgrade }}{{ include "tierq.checkRuleOrder" $issuer }}{{ end }}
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
{{- else if not (regexMatch "^/etc/(tierq|ssl)/" $path) }}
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

{{/* The first matching rule chooses the tenant, so a tenant's rule can hide a later one for operators. */}}
{{- define "tierq.checkRuleOrder" -}}
{{- $singleValued := list "oid" "tid" "sub" "preferred_username" "upn" "email" "client_id" "azp" "appid" }}
{{- $earlier := list }}
{{- range $rule := .rules }}
{{- if contains "operator" ($rule.role | default "" | lower) }}
{{- range $e := $earlier }}
{{- $overlap := or (eq $e.value $rule.value)
  (and (hasSuffix "*" $e.value) (hasPrefix (trimSuffix "*" $e.value) $rule.value))
  (and (hasSuffix "*" $rule.value) (hasPrefix (trimSuffix "*" $rule.value) $e.value)) }}
{{- $apart := and (eq $e.claim $rule.claim) (has $e.claim $singleValued) (not $overlap) }}
{{- if and (not $apart) (ne ($e.tenant | default "default") ($rule.tenant | default "default")) }}
{{- fail (printf "auth: the rule for %s=%s hides the operators' rule for %s=%s: move that rule to the top"
  $e.claim $e.value $rule.claim $rule.value) }}
{{- end }}
{{- end }}
{{- else }}
{{- $earlier = append $earlier $rule }}
{{- end }}
{{- end }}
{{- end }}
