image:
  # Required: where you have pushed the image of the Containerfile.
  repository: ""
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# A pod's ordinal is its host's id. A fleet never takes an id twice, so a replacement raises firstID.
full:
  replicas: 2
  firstID: 1
  # OnDelete leaves each restart to you.
  updateStrategy: RollingUpdate
  # How long a restarted host may catch up before the next host stops.
  minReadySeconds: 60
  # By the formula in docs/operate/resources.md#disk, this size holds a backlog of 6.5 GiB on each host.
  storage: {size: 20Gi, className: ""}
  resources:
    requests: {cpu: "1", memory: 3Gi}
    limits: {memory: 3Gi}
  nodeSelector: {}
  tolerations: []

# Three full hosts need no witness.
witness:
  replicas: 1
  firstID: 101
  storage: {size: 4Gi, className: ""}
  resources:
    requests: {cpu: 100m, memory: 512Mi}
    limits: {memory: 512Mi}
  nodeSelector: {}
  tolerations: []

spread:
  # No two hosts share a node. Turn this off only to try the chart on one node.
  nodes: true
  # DoNotSchedule insists on an even spread, and needs nodes with a zone label.
  zones: ScheduleAnyway

service:
  type: ClusterIP
  port: 7188
  annotations: {}
# Tell clients the pods' names, so that a Go client in the cluster calls leaders and homes directly.
directClients: false
clusterDomain: cluster.local

# Existing Secrets. Without them the ports speak plain text and take any caller.
secrets:
  # tls.crt, tls.key and ca.crt for the ports between hosts. Decide before the first start.
  tls: ""
  # tls.crt and tls.key for the API; `kubectl exec … tierq` also reads ca.crt.
  apiTLS: ""
  # The key `token` holds an operator's token. Clients then need tokens.
  operatorToken: ""

# Only the fleet's pods reach the Raft and peer ports. The API port is open.
networkPolicy:
  enabled: true
  # The peers of a NetworkPolicy that may reach the admin port, such as Prometheus.
  adminFrom: []

podAnnotations: {}
priorityClassName: ""

# Further keys of each host's file, such as `log` or `profile`.
config: {}
