{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "tierq.name" . }}
  {{- include "tierq.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "tierq.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 7188}]
    - ports: [{port: 7189}, {port: 7190}]
      from:
        - podSelector:
            matchLabels: {{- include "tierq.selector" . | nindent 14 }}
    {{- with .Values.networkPolicy.adminFrom }}
    - ports: [{port: 7191}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
