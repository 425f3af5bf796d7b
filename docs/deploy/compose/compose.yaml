# Two full hosts and a witness on one machine: docker compose up --build
name: tierq

x-host: &host
  build: {context: ../../.., dockerfile: docs/deploy/Containerfile}
  restart: unless-stopped
  stop_grace_period: 60s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits: {nofile: 65536}
  configs: [{source: host, target: /etc/tierq/host.yaml}]

x-full: &full
  <<: *host
  command: [serve, --config, /etc/tierq/host.yaml]
  healthcheck: {test: [CMD, tierq, status], interval: 10s, timeout: 15s, start_period: 60s}

# No service waits for another, because the hosts get ready only together.
services:
  host1:
    <<: *full
    environment: {TIERQ_HOST: "1", TIERQ_LISTEN_API: "0.0.0.0:7188"}
    ports: ["127.0.0.1:7188:7188"]
    volumes: ["host1:/data"]
  host2:
    <<: *full
    environment: {TIERQ_HOST: "2", TIERQ_LISTEN_API: "0.0.0.0:7188"}
    ports: ["127.0.0.1:7288:7188"]
    volumes: ["host2:/data"]
  witness:
    <<: *host
    command: [witness, --config, /etc/tierq/host.yaml]
    environment: {TIERQ_HOST: "3"}
    volumes: ["witness:/data"]

configs:
  host: {file: host.yaml}

volumes:
  host1:
  host2:
  witness:
