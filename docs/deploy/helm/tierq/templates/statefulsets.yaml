{{- $name := include "tierq.name" . }}
{{- $stop := include "tierq.stop" . | fromJson }}
{{- include "tierq.refuseRolloutWhileDown" . }}
{{- range $role := list "full" "witness" }}
{{- $set := get $.Values $role }}
{{- $of := dict "top" $ "role" $role }}
{{- $full := eq $role "full" }}
{{- $secrets := dict "tls" $.Values.secrets.tls "operator" $.Values.secrets.operatorToken }}
{{- if $full }}{{ $_ := set $secrets "api-tls" $.Values.secrets.apiTLS }}{{ end }}
{{- if $full }}{{ $_ := set $secrets "issuers" $.Values.secrets.issuers }}{{ end }}
{{- $asksCluster := and $full (($.Values.auth).cluster).rules }}
{{- if $set.replicas }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "tierq.set" $of }}
  {{- include "tierq.metadata" $ | nindent 2 }}
spec:
  serviceName: {{ $name }}-hosts
  replicas: {{ $set.replicas }}
  ordinals:
    start: {{ $set.firstID }}
  # Hosts get ready only together, so no pod may wait for another.
  podManagementPolicy: Parallel
  {{- if $full }}
  minReadySeconds: {{ $set.minReadySeconds }}
  updateStrategy:
    type: {{ $set.updateStrategy }}
  {{- else }}
  # A rollout ignores the disruption budget, and would stop the witness together with a full host.
  updateStrategy:
    type: OnDelete
  {{- end }}
  selector:
    matchLabels:
      {{- include "tierq.selector" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $role }}
  template:
    metadata:
      labels:
        {{- include "tierq.selector" $ | nindent 8 }}
        app.kubernetes.io/component: {{ $role }}
      annotations:
        checksum/config: {{ include "tierq.hostFile" $of | sha256sum | quote }}
        {{- with $.Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "tierq.podSpec" $ | nindent 6 }}
      terminationGracePeriodSeconds: {{ ternary (add $stop.copy $stop.pause 15) 60 $full }}
      {{- with $set.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $set.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if $.Values.spread.nodes }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "tierq.selector" $ | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ $.Values.spread.zones }}
          labelSelector:
            matchLabels: {{- include "tierq.selector" $ | nindent 14 }}
      containers:
        - name: tierq
          {{- include "tierq.container" $ | nindent 10 }}
          args: [{{ ternary "serve" "witness" $full }}, --config, /etc/tierq/config/{{ $role }}.yaml]
          env:
            - name: TIERQ_HOST
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['apps.kubernetes.io/pod-index']
            {{- /* The rest is for `kubectl exec POD -- tierq COMMAND`. */}}
            {{- if $secrets.operator }}
            - {name: TIERQ_TOKEN_FILE, value: /etc/tierq/operator/token}
            {{- end }}
            {{- if get $secrets "api-tls" }}
            - {name: TIERQ_CA, value: /etc/tierq/api-tls/ca.crt}
            - {name: TIERQ_SERVER_NAME, value: {{ $name }}.{{ include "tierq.domain" $ }}}
            {{- end }}
          ports:
            {{- if $full }}
            - {name: api, containerPort: 7188}
            {{- end }}
            - {name: raft, containerPort: 7189}
            - {name: peer, containerPort: 7190}
            - {name: admin, containerPort: 7191}
          # A host opens its log and its store before it answers.
          startupProbe:
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 900
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            {{- if $full }}
            # A host passes once it has caught up since its start, so a rollout waits for that.
            # Not /readyz: one partition without a leader would take every host out of the Service.
            httpGet: {path: /health, port: api, scheme: {{ if get $secrets "api-tls" }}HTTPS{{ else }}HTTP{{ end }}}
            {{- else }}
            httpGet: {path: /readyz, port: admin}
            {{- end }}
            periodSeconds: 2
            timeoutSeconds: 2
          resources: {{- toYaml $set.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/tierq/config, readOnly: true}
            {{- range $volume, $secret := $secrets }}{{ if $secret }}
            - {name: {{ $volume }}, mountPath: /etc/tierq/{{ $volume }}, readOnly: true}
            {{- end }}{{ end }}
            {{- if $asksCluster }}
            - {name: cluster, mountPath: /etc/tierq/cluster, readOnly: true}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        {{- range $volume, $secret := $secrets }}{{ if $secret }}
        - name: {{ $volume }}
          secret: {secretName: {{ $secret | quote }}, defaultMode: 288} # 0440
        {{- end }}{{ end }}
        {{- if $asksCluster }}
        # The API server gives its keys to any service account.
        - name: cluster
          projected:
            defaultMode: 288 # 0440
            sources:
              - serviceAccountToken: {path: token}
              - configMap: {name: kube-root-ca.crt}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $set.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ $set.storage.size }}
{{- end }}
{{- end }}
