{{- $backup := .Values.backup | default dict }}
{{- if $backup.enabled }}
{{- $name := include "tierq.name" . }}
{{- $claim := required "backup.claim: name the PersistentVolumeClaim that keeps the backups" $backup.claim }}
{{- if and .Values.secrets.operatorToken (not $backup.tokenSecret) }}
{{- fail "backup.tokenSecret: the fleet requires tokens: name a Secret whose key `token` has the role backup" }}
{{- end -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  {{- include "tierq.metadata" . | nindent 2 }}
spec:
  {{- /* An upgrade with --reuse-values lacks newer values, so the defaults are here too. */}}
  schedule: {{ $backup.schedule | default "17 2 * * *" | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: {{ $backup.deadlineSeconds | default 43200 | int }}
      template:
        metadata:
          # Not the hosts' labels: this pod must not count for their budget, their Services or their Raft ports.
          labels:
            app.kubernetes.io/name: tierq-backup
            app.kubernetes.io/instance: {{ .Release.Name | quote }}
        spec:
          restartPolicy: Never
          {{- include "tierq.podSpec" . | nindent 10 }}
          {{- with $backup.nodeSelector }}
          nodeSelector: {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with $backup.tolerations }}
          tolerations: {{- toYaml . | nindent 12 }}
          {{- end }}
          containers:
            - name: backup
              {{- include "tierq.container" . | nindent 14 }}
              args: [snapshot, run, /backup/{{ $name }}, --keep, "{{ $backup.keep | default 7 | int }}"]
              env:
                - {name: TIERQ_ADDR, value: "{{ $name }}.{{ include "tierq.domain" . }}:{{ .Values.service.port }}"}
                {{- if $backup.tokenSecret }}
                - {name: TIERQ_TOKEN_FILE, value: /etc/tierq/token/token}
                {{- end }}
                {{- if .Values.secrets.apiTLS }}
                - {name: TIERQ_CA, value: /etc/tierq/ca/ca.crt}
                {{- end }}
              {{- with $backup.resources }}
              resources: {{- toYaml . | nindent 16 }}
              {{- end }}
              volumeMounts:
                - {name: backup, mountPath: /backup}
                {{- if $backup.tokenSecret }}
                - {name: token, mountPath: /etc/tierq/token, readOnly: true}
                {{- end }}
                {{- if .Values.secrets.apiTLS }}
                - {name: ca, mountPath: /etc/tierq/ca, readOnly: true}
                {{- end }}
          volumes:
            - name: backup
              persistentVolumeClaim: {claimName: {{ $claim | quote }}}
            {{- with $backup.tokenSecret }}
            - name: token
              secret: {secretName: {{ . | quote }}, defaultMode: 288} # 0440
            {{- end }}
            {{- with .Values.secrets.apiTLS }}
            # Only the CA: the Secret also has the hosts' private key.
            - name: ca
              secret: {secretName: {{ . | quote }}, defaultMode: 288, items: [{key: ca.crt, path: ca.crt}]}
            {{- end }}
{{- end }}
