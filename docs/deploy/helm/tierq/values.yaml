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
  # OnDelete leaves each restart to you. RollingUpdate refuses an upgrade while a host is not ready.
  updateStrategy: RollingUpdate
  # A further pause after a restarted host has caught up. Older versions of Kubernetes ignore it in a rollout.
  minReadySeconds: 60
  # A stopping host waits for another current copy, and then serves on while it leaves the Service. The pod's grace
  # period is their sum, and 15 s for the hand-over.
  stop: {waitForCopySeconds: 40, pauseSeconds: 5}
  # An upgrade cannot change storage: see "Grow the volumes" in docs/deploy/README.md.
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
  # The failure domain of each host by its id, such as {"1": zone-a}. A host that is left out is a domain of its own.
  domains: {}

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
  # Files that auth.issuers name, such as a CA. The full hosts have each key as /etc/tierq/issuers/KEY.
  issuers: ""

# Login by JWT, which needs secrets.operatorToken.
auth:
  # Tokens of this cluster's service accounts count once there is a rule.
  cluster:
    # As `kubectl get --raw /.well-known/openid-configuration` shows it.
    issuer: https://kubernetes.default.svc.cluster.local
    audience: tierq
    # Such as {claim: sub, value: "system:serviceaccount:shop:*", tenant: acme, allow: ["produce:orders"]}.
    rules: []
  # Further issuers, as in a host's file.
  issuers: []

# The queue in which the hosts record admin acts.
trail:
  tenant: ""
  queue: ""
  # The hosts create the tenant and the queue. Otherwise create them after the install.
  create: false
  # Refuse an act whose intent cannot be stored. This needs secrets.operatorToken.
  required: false

# A CronJob that runs `tierq snapshot run`: it saves incrementally, verifies and prunes.
backup:
  enabled: false
  # In the time zone of the cluster's controller manager.
  schedule: "17 2 * * *"
  keep: 7
  # Required: an existing PersistentVolumeClaim. The chart does not own it, so `helm uninstall` leaves the backups.
  claim: ""
  # An existing Secret whose key `token` has the role backup. Required with secrets.operatorToken.
  tokenSecret: ""
  # A run that takes longer is stopped, so that it cannot block the next ones.
  deadlineSeconds: 43200
  resources:
    requests: {cpu: 200m, memory: 512Mi}
  nodeSelector: {}
  tolerations: []

# Only the fleet's pods reach the Raft and peer ports. The API port is open, and so is egress, as to an issuer.
networkPolicy:
  enabled: true
  # The peers of a NetworkPolicy that may reach the admin port, such as Prometheus.
  adminFrom: []

podAnnotations: {}
priorityClassName: ""

# Further keys of each host's file, such as `log` or `profile`.
config: {}
