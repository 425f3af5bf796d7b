{{/* A StatefulSet's name has at most 52 characters, and the witness adds 8. A Service's name begins with a letter,
and has no dot. */}}
{{- define "tierq.name" -}}
{{- $name := ternary .Release.Name (printf "%s-tierq" .Release.Name) (contains "tierq" .Release.Name) -}}
{{- if not (regexMatch "^[a-z]" $name) }}{{ $name = printf "tierq-%s" .Release.Name }}{{ end -}}
{{- $name = replace "." "-" $name -}}
{{- if gt (len $name) 44 }}{{ fail (printf "%s has more than 44 characters: shorten the release's name" $name) }}{{ end -}}
{{- $name -}}
{{- end }}

{{- define "tierq.selector" -}}
app.kubernetes.io/name: tierq
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "tierq.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "tierq.selector" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
  helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{/* What follows a Service's name in DNS. */}}
{{- define "tierq.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The name of a role's StatefulSet. It takes the root as `top`, and `role`. */}}
{{- define "tierq.set" -}}
{{ include "tierq.name" .top }}{{ if eq .role "witness" }}-witness{{ end }}
{{- end }}

{{/* The waits of a stopping full host, as JSON. An upgrade with --reuse-values lacks newer values. */}}
{{- define "tierq.stop" -}}
{{- $full := .Values.full -}}
{{ dict "copy" (dig "stop" "waitForCopySeconds" 40 $full) "pause" (dig "stop" "pauseSeconds" 5 $full) | toJson }}
{{- end }}

{{/*
A rollout stops the pod with the highest ordinal without a look at the others, so it must begin with a whole fleet.
Without a cluster, as in `helm template`, lookup finds nothing.
*/}}
{{- define "tierq.refuseRolloutWhileDown" -}}
{{- if and .Release.IsUpgrade (eq .Values.full.updateStrategy "RollingUpdate") }}
{{- range $role := list "full" "witness" }}
{{- $name := include "tierq.set" (dict "top" $ "role" $role) }}
{{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace $name }}
{{- $ready := int (dig "status" "readyReplicas" 0 .) }}
{{- if lt $ready (int .spec.replicas) }}
{{- $state := printf "%s has %d of %d pods ready, and a rollout would stop one more host" $name $ready (int .spec.replicas) }}
{{- fail (printf "%s: wait, or set full.updateStrategy=OnDelete and restart the pods yourself" $state) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
