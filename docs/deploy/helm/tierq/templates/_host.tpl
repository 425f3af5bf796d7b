{{/* The file of a role's hosts. It takes the root as `top`, and `role`. */}}
{{- define "tierq.hostFile" -}}
{{- $top := .top }}
{{- $secrets := $top.Values.secrets }}
{{- $full := eq .role "full" }}
{{- $insecure := list "admin" }}
{{- if not $secrets.tls }}{{ $insecure = concat $insecure (list "raft" "peer") }}{{ end }}
{{- if and $full (not $secrets.apiTLS) }}{{ $insecure = append $insecure "api" }}{{ end -}}
host: ${TIERQ_HOST}
data: /data/host
admin: 0.0.0.0:7191
insecure: [{{ join ", " $insecure }}]
listen:
  raft: 0.0.0.0:7189
  peer: 0.0.0.0:7190
{{- if $full }}
  api: 0.0.0.0:7188
forward_consumers: true
{{- $stop := include "tierq.stop" $top | fromJson }}
stop: {wait_for_copy: {{ int $stop.copy }}s, pause: {{ int $stop.pause }}s}
{{- end }}
{{- if $secrets.tls }}
tls: {cert: /etc/tierq/tls/tls.crt, key: /etc/tierq/tls/tls.key, ca: /etc/tierq/tls/ca.crt}
{{- end }}
{{- if and $full $secrets.apiTLS }}
api_tls: {cert: /etc/tierq/api-tls/tls.crt, key: /etc/tierq/api-tls/tls.key}
{{- end }}
{{- $issuers := include "tierq.issuers" $top | fromJsonArray }}
{{- if and $full $issuers }}
auth:
  required: true
  operator_token_file: /etc/tierq/operator/token
  issuers: {{- toYaml $issuers | nindent 4 }}
{{- else if $secrets.operatorToken }}
auth: {required: true, operator_token_file: /etc/tierq/operator/token}
{{- else if and $full $secrets.apiTLS }}
auth: {required: false}
{{- end }}
{{- $trail := $top.Values.trail | default dict }}
{{- if and $full $trail.queue }}
{{- /* An older image does not know the key create. */}}
trail: {{- toYaml (ternary $trail (omit $trail "create") ($trail.create | default false)) | nindent 2 }}
{{- end }}
hosts:
{{- range $role := list "full" "witness" }}
{{- $set := get $top.Values $role }}
{{- range $i := until (int $set.replicas) }}
{{- $id := add $set.firstID $i }}
{{- $pod := printf "%s-%d" (include "tierq.set" (dict "top" $top "role" $role)) $id }}
{{- $name := printf "%s.%s-hosts.%s" $pod (include "tierq.name" $top) (include "tierq.domain" $top) }}
  - id: {{ $id }}
    role: {{ $role }}
    raft: {{ $name }}:7189
    peer: {{ $name }}:7190
    {{- with get ($top.Values.spread.domains | default dict) (toString $id) }}
    domain: {{ . | quote }}
    {{- end }}
    {{- if eq $role "full" }}
    api: {{ ternary (printf "%s:7188" $name) "none" $top.Values.directClients }}
    {{- end }}
{{- end }}
{{- end }}
{{- with $top.Values.config }}
{{ toYaml . }}
{{- end }}
{{- end }}
