# The file of all three hosts. Clients are told no address, so each mapped port serves every queue.
host: ${TIERQ_HOST}
data: /data
insecure: [api, raft, peer]
# This wait and the hand-over fit into the stop_grace_period of 60 s.
stop: {wait_for_copy: 40s}
listen:
  api: ${TIERQ_LISTEN_API:-}
  raft: 0.0.0.0:7189
  peer: 0.0.0.0:7190
hosts:
  - {id: 1, role: full, raft: "host1:7189", peer: "host1:7190", api: none}
  - {id: 2, role: full, raft: "host2:7189", peer: "host2:7190", api: none}
  - {id: 3, role: witness, raft: "witness:7189", peer: "witness:7190"}
