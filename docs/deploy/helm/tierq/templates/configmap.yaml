{{- if lt (add .Values.full.replicas .Values.witness.replicas) 3 }}
{{- fail "two full hosts need a witness: set witness.replicas=1 or full.replicas=3" }}
{{- end -}}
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
