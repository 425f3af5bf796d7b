{{/* A StatefulSet's name has at most 52 characters, and the witness adds 8. */}}
{{- define "tierq.name" -}}
{{- $name := ternary .Release.Name (printf "%s-tierq" .Release.Name) (contains "tierq" .Release.Name) -}}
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
