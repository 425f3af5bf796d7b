# Every key of a definitions file, as people write it.
tenants:
  - name: acme
    max_queues: 20
    max_partitions: 40
    max_bytes: 10GB
    publish_rate: 5000
    max_groups: 50
    max_leases: 10000
    max_streams: 100
    queues:
      - {name: "invoices-${STAGE:-dev}", ordering: key, groups: {name: $default, lease: 2m}}
queues:
  - name: statements
    partitions: 2
    replicas: 2
    witnesses: 1
    durability: strict
    overflow: drop-oldest
    strict_sequence: true
    max_body_bytes: 64KiB
    max_bytes: 1GiB
    max_messages: 100000
    ttl: 7d
    max_delay: 2d
    dedup_window: 1h
    groups:
      - name: pdf
        start: earliest
        home: 1
        lease: 45s
        max_attempts: 3
        backoff: 2s
        backoff_factor: 3
        backoff_cap: 10m
        jitter: 10%
        dead_letter_queue: statements-dead
        dead_at_receive: true
        max_in_flight: 500
        max_in_flight_per_consumer: 50
        record_after: 5s
      - {name: mail, delays: [1s, 1m], unlimited_attempts: true, fair: true, paused: true}
  - name: statements-dead
    paused: true
  - name: audit
    mode: log
    ordering: key
    retain_age: 30d
    retain_bytes: 1GiB
    retain_messages: 1000000
    groups:
      - {name: archive, key_batches: true, single_active_consumer: true}
