{{- include "tierq.checkValues" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "tierq.name" . }}
  {{- include "tierq.metadata" . | nindent 2 }}
data:
  full.yaml: |
    {{- include "tierq.hostFile" (dict "top" . "role" "full") | nindent 4 }}
  {{- if .Values.witness.replicas }}
  witness.yaml: |
    {{- include "tierq.hostFile" (dict "top" . "role" "witness") | nindent 4 }}
  {{- end }}
