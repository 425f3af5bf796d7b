apiVersion: v1
kind: Service
metadata:
  name: {{ include "tierq.name" . }}
  {{- include "tierq.metadata" . | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "tierq.selector" . | nindent 4 }}
    app.kubernetes.io/component: full
  ports:
    - {name: api, port: {{ .Values.service.port }}, targetPort: api}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "tierq.name" . }}-hosts
  {{- include "tierq.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # Hosts get ready only together, so their names must resolve before.
  publishNotReadyAddresses: true
  selector: {{- include "tierq.selector" . | nindent 4 }}
  ports:
    - {name: raft, port: 7189, targetPort: raft}
    - {name: peer, port: 7190, targetPort: peer}
    - {name: admin, port: 7191, targetPort: admin}
