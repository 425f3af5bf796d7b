# One budget covers both StatefulSets, because the witness votes too. Such a budget cannot use maxUnavailable.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "tierq.name" . }}
  {{- include "tierq.metadata" . | nindent 2 }}
spec:
  minAvailable: {{ sub (add .Values.full.replicas .Values.witness.replicas) 1 }}
  selector:
    matchLabels: {{- include "tierq.selector" . | nindent 6 }}
