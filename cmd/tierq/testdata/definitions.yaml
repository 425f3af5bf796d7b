tenants:
  - name: acme
    max_queues: 5
    max_partitions: 20
    max_bytes: 10GB
    publish_rate: 5000
    max_groups: 30
    max_leases: 4000
    max_streams: 50
    queues:
      - name: "007"
        partitions: 2
        ordering: key
        mode: log
        durability: strict
        overflow: drop-oldest
        strict_sequence: true
        max_body_bytes: 64KiB
        max_bytes: 1500MB
        max_messages: 1000000
        ttl: 7d
        max_delay: 1d12h
        dedup_window: 1m30s
        retain_age: 30d
        retain_bytes: 1GiB
        retain_messages: 900
        paused: true
        groups:
          - name: $default
          - name: mail
            lease: 2m
            max_attempts: 3
            backoff: 250ms
            backoff_factor: 1.5
            backoff_cap: 1h
            jitter: 2.5%
            delays: [0, 1s, 5m]
            dead_letter_queue: "null"
            max_in_flight: 100
            max_in_flight_per_consumer: 10
            single_active_consumer: true
            record_after: 5s
            key_batches: true
            unlimited_attempts: true
            dead_at_receive: true
            paused: true
      - name: "null"
  - name: default
    queues:
      - name: orders
  - name: idle
    queues: []
