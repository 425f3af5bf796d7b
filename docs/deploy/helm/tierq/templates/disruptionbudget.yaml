# One budget covers both StatefulSets, because the witness votes too.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "tierq.name" . }}
  {{- include "tierq.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "tierq.selector" . | nindent 6 }}
