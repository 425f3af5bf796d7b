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
      - name: invoices-dev
        partitions: 1
        ordering: key
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 0
        max_delay: 30d
        dedup_window: 5m
        keep_unmatched: 0
        keep_unmatched_bytes: 0
        groups:
          - name: $default
            lease: 2m
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: []
            dead_letter_queue: ""
            max_in_flight: 20000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: false
            unlimited_attempts: false
            dead_at_receive: false
            fair: false
            rate: none
            rate_per_key: none
            max_in_flight_per_key: 0
            filter: []
  - name: default
    max_queues: 0
    max_partitions: 0
    max_bytes: 0
    publish_rate: 0
    max_groups: 0
    max_leases: 0
    max_streams: 0
    queues:
      - name: audit
        partitions: 1
        ordering: key
        mode: log
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 0
        max_delay: 30d
        dedup_window: 5m
        retain_age: 30d
        retain_bytes: 1GiB
        retain_messages: 1000000
        keep_unmatched: 0
        keep_unmatched_bytes: 0
        groups:
          - name: archive
            lease: 30s
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: []
            dead_letter_queue: ""
            max_in_flight: 20000
            max_in_flight_per_consumer: 0
            single_active_consumer: true
            record_after: 1s
            key_batches: true
            unlimited_attempts: false
            dead_at_receive: false
            fair: false
            rate: none
            rate_per_key: none
            max_in_flight_per_key: 0
            filter: []
      - name: batches
        partitions: 1
        ordering: key
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 0
        max_delay: 30d
        dedup_window: 5m
        keep_unmatched: 0
        keep_unmatched_bytes: 0
        groups:
          - name: g
            lease: 30s
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: []
            dead_letter_queue: ""
            max_in_flight: 20000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: true
            unlimited_attempts: false
            dead_at_receive: false
            fair: false
            rate: none
            rate_per_key: none
            max_in_flight_per_key: 0
            filter: []
          - name: second
            lease: 30s
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: []
            dead_letter_queue: ""
            max_in_flight: 20000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: true
            unlimited_attempts: true
            dead_at_receive: false
            fair: false
            rate: none
            rate_per_key: none
            max_in_flight_per_key: 0
            filter: []
      - name: events
        partitions: 1
        ordering: none
        mode: log
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 0
        max_delay: 30d
        dedup_window: 5m
        retain_age: 7d
        retain_bytes: 0
        retain_messages: 1000
        keep_unmatched: 0
        keep_unmatched_bytes: 0
        groups:
          - name: late
            lease: 30s
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: []
            dead_letter_queue: ""
            max_in_flight: 20000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: false
            unlimited_attempts: false
            dead_at_receive: false
            fair: false
            rate: none
            rate_per_key: none
            max_in_flight_per_key: 0
            filter: []
            paused: true
          - name: reader
            lease: 30s
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: []
            dead_letter_queue: ""
            max_in_flight: 20000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: false
            unlimited_attempts: false
            dead_at_receive: false
            fair: false
            rate: none
            rate_per_key: none
            max_in_flight_per_key: 0
            filter: []
      - name: half-used
        partitions: 2
        ordering: none
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 0
        max_delay: 30d
        dedup_window: 5m
        keep_unmatched: 0
        keep_unmatched_bytes: 0
      - name: hooks
        partitions: 2
        ordering: none
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 0
        max_delay: 30d
        dedup_window: 5m
        keep_unmatched: 0
        keep_unmatched_bytes: 0
        groups:
          - name: keys
            lease: 30s
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: []
            dead_letter_queue: ""
            max_in_flight: 20000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: false
            unlimited_attempts: false
            dead_at_receive: false
            fair: true
            rate: none
            rate_per_key: none
            max_in_flight_per_key: 0
            filter: []
          - name: whole
            lease: 30s
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: []
            dead_letter_queue: ""
            max_in_flight: 20000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: false
            unlimited_attempts: false
            dead_at_receive: false
            fair: false
            rate: none
            rate_per_key: none
            max_in_flight_per_key: 0
            filter: []
      - name: jobs
        partitions: 1
        ordering: none
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 4d
        max_delay: 30d
        dedup_window: 5m
        keep_unmatched: 0
        keep_unmatched_bytes: 0
        labels:
          - {name: sqs.CreatedTimestamp, value: "1799096606"}
          - {name: sqs.RedrivePolicy, value: '{"deadLetterTargetArn":"arn:aws:sqs:us-east-1:000000000000:jobs-dead","maxReceiveCount":1}'}
          - {name: sqs.VisibilityTimeout, value: "600"}
          - {name: sqs.tag.stage, value: test}
          - {name: sqs.tag.team, value: core}
        groups:
          - name: $default
            lease: 10m
            max_attempts: 1
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: [0]
            dead_letter_queue: jobs-dead
            max_in_flight: 120000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: false
            unlimited_attempts: false
            dead_at_receive: true
            fair: true
            rate: none
            rate_per_key: none
            max_in_flight_per_key: 0
            filter: []
      - name: jobs-dead
        partitions: 1
        ordering: none
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 4d
        max_delay: 30d
        dedup_window: 5m
        keep_unmatched: 0
        keep_unmatched_bytes: 0
        labels:
          - {name: sqs.CreatedTimestamp, value: "1799096606"}
        groups:
          - name: $default
            lease: 30s
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: [0]
            dead_letter_queue: ""
            max_in_flight: 120000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: false
            unlimited_attempts: true
            dead_at_receive: false
            fair: true
            rate: none
            rate_per_key: none
            max_in_flight_per_key: 0
            filter: []
      - name: lives
        partitions: 1
        ordering: none
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 1h
        max_delay: 30d
        dedup_window: 1d
        keep_unmatched: 0
        keep_unmatched_bytes: 0
        groups:
          - name: g
            lease: 30s
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: []
            dead_letter_queue: ""
            max_in_flight: 20000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: false
            unlimited_attempts: false
            dead_at_receive: false
            fair: true
            rate: none
            rate_per_key: none
            max_in_flight_per_key: 0
            filter: []
      - name: metered
        partitions: 1
        ordering: none
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 0
        max_delay: 30d
        dedup_window: 5m
        keep_unmatched: 0
        keep_unmatched_bytes: 0
        groups:
          - name: all
            lease: 30s
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: []
            dead_letter_queue: ""
            max_in_flight: 20000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: false
            unlimited_attempts: false
            dead_at_receive: false
            fair: false
            rate: 4/1d:4
            rate_per_key: none
            max_in_flight_per_key: 0
            filter: []
          - name: each
            lease: 30s
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: []
            dead_letter_queue: ""
            max_in_flight: 20000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: false
            unlimited_attempts: false
            dead_at_receive: false
            fair: false
            rate: none
            rate_per_key: 1/1d
            max_in_flight_per_key: 0
            filter: []
      - name: orders
        partitions: 1
        ordering: key
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 30d
        max_delay: 30d
        dedup_window: 1d
        keep_unmatched: 0
        keep_unmatched_bytes: 0
        groups:
          - name: billing
            lease: 30s
            max_attempts: 3
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: []
            dead_letter_queue: ""
            max_in_flight: 20000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: false
            unlimited_attempts: false
            dead_at_receive: false
            fair: false
            rate: none
            rate_per_key: none
            max_in_flight_per_key: 0
            filter: []
      - name: reminders
        partitions: 1
        ordering: none
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 0
        max_delay: 30d
        dedup_window: 5m
        keep_unmatched: 0
        keep_unmatched_bytes: 0
      - name: reports
        partitions: 1
        ordering: none
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 0
        max_delay: 30d
        dedup_window: 5m
        keep_unmatched: 0
        keep_unmatched_bytes: 0
        labels:
          - {name: team, value: sales}
        groups:
          - name: mailer
            lease: 30s
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: []
            dead_letter_queue: ""
            max_in_flight: 20000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: false
            unlimited_attempts: false
            dead_at_receive: false
            fair: false
            rate: 100/1s
            rate_per_key: 50/1s
            max_in_flight_per_key: 5
            filter:
              - kind=report
        schedules:
          - name: leap-day
            cron: 30 2 29 2 *
            zone: Europe/Berlin
            missed: all
            skip_if_pending: true
            body: '{"report":"sales"}'
            headers:
              - {name: kind, value: report}
            priority: 3
            ttl: 7d
          - name: poll
            every: 5m
            paused: true
          - name: weekly
            cron: '@weekly'
            paused: true
      - name: resting
        partitions: 1
        ordering: none
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 0
        max_delay: 30d
        dedup_window: 5m
        keep_unmatched: 0
        keep_unmatched_bytes: 0
        groups:
          - name: g
            lease: 30s
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: []
            dead_letter_queue: ""
            max_in_flight: 20000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: false
            unlimited_attempts: false
            dead_at_receive: false
            fair: false
            rate: none
            rate_per_key: none
            max_in_flight_per_key: 0
            filter:
              - type=a
        schedules:
          - name: monthly
            every: 30d
            paused: true
      - name: returns
        partitions: 1
        ordering: none
        mode: log
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 0
        max_delay: 30d
        dedup_window: 5m
        retain_age: 30d
        retain_bytes: 0
        retain_messages: 0
        keep_unmatched: 0
        keep_unmatched_bytes: 0
        groups:
          - name: g
            lease: 30s
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: []
            dead_letter_queue: returns-dead
            max_in_flight: 20000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: false
            unlimited_attempts: false
            dead_at_receive: false
            fair: false
            rate: none
            rate_per_key: none
            max_in_flight_per_key: 0
            filter: []
      - name: returns-dead
        partitions: 1
        ordering: none
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 0
        max_delay: 30d
        dedup_window: 5m
        keep_unmatched: 0
        keep_unmatched_bytes: 0
      - name: shop
        partitions: 1
        ordering: none
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 0
        max_delay: 30d
        dedup_window: 5m
        keep_unmatched: 0
        keep_unmatched_bytes: 0
        groups:
          - name: orders
            lease: 30s
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: []
            dead_letter_queue: ""
            max_in_flight: 20000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: false
            unlimited_attempts: false
            dead_at_receive: false
            fair: false
            rate: none
            rate_per_key: none
            max_in_flight_per_key: 0
            filter:
              - type=order.*,region=eu|us
          - name: refunds
            lease: 30s
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: []
            dead_letter_queue: shop-dead
            max_in_flight: 20000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: false
            unlimited_attempts: false
            dead_at_receive: false
            fair: false
            rate: none
            rate_per_key: none
            max_in_flight_per_key: 0
            filter:
              - type=refund|credit
      - name: shop-dead
        partitions: 1
        ordering: none
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 0
        max_delay: 30d
        dedup_window: 5m
        keep_unmatched: 0
        keep_unmatched_bytes: 0
      - name: signals
        partitions: 1
        ordering: none
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 0
        max_delay: 30d
        dedup_window: 5m
        keep_unmatched: 365d
        keep_unmatched_bytes: 2MiB
        labels:
          - {name: team, value: ops}
        groups:
          - name: alarms
            lease: 30s
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: []
            dead_letter_queue: ""
            max_in_flight: 20000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: false
            unlimited_attempts: false
            dead_at_receive: false
            fair: false
            rate: 1/2s
            rate_per_key: none
            max_in_flight_per_key: 0
            filter:
              - type=alarm|warning
        schedules:
          - name: crontab
            cron: 0 9 */29 2 */7
          - name: month-end
            cron: 0 9 L * *
            headers:
              - {name: type, value: alarm}
            paused: true
      - name: skips
        partitions: 1
        ordering: none
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 0
        max_delay: 30d
        dedup_window: 5m
        keep_unmatched: 0
        keep_unmatched_bytes: 0
        groups:
          - name: g
            lease: 30s
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: []
            dead_letter_queue: ""
            max_in_flight: 20000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: false
            unlimited_attempts: false
            dead_at_receive: false
            fair: false
            rate: none
            rate_per_key: none
            max_in_flight_per_key: 0
            filter: []
        schedules:
          - name: tick
            every: 1s
            skip_if_pending: true
            paused: true
      - name: spread
        partitions: 2
        ordering: none
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 0
        max_delay: 30d
        dedup_window: 5m
        keep_unmatched: 0
        keep_unmatched_bytes: 0
      - name: statements
        partitions: 2
        ordering: none
        mode: work
        durability: strict
        overflow: drop-oldest
        strict_sequence: true
        max_body_bytes: 64KiB
        max_bytes: 1GiB
        max_messages: 100000
        ttl: 7d
        max_delay: 2d
        dedup_window: 1h
        keep_unmatched: 0
        keep_unmatched_bytes: 0
        groups:
          - name: mail
            lease: 30s
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: [1s, 1m]
            dead_letter_queue: ""
            max_in_flight: 20000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: false
            unlimited_attempts: true
            dead_at_receive: false
            fair: true
            rate: none
            rate_per_key: none
            max_in_flight_per_key: 0
            filter: []
            paused: true
          - name: pdf
            lease: 45s
            max_attempts: 3
            backoff: 2s
            backoff_factor: 3
            backoff_cap: 10m
            jitter: 10%
            delays: []
            dead_letter_queue: statements-dead
            max_in_flight: 500
            max_in_flight_per_consumer: 50
            single_active_consumer: false
            record_after: 5s
            key_batches: false
            unlimited_attempts: false
            dead_at_receive: true
            fair: false
            rate: none
            rate_per_key: none
            max_in_flight_per_key: 0
            filter: []
      - name: statements-dead
        partitions: 1
        ordering: none
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 0
        max_delay: 30d
        dedup_window: 5m
        keep_unmatched: 0
        keep_unmatched_bytes: 0
        paused: true
      - name: steps.fifo
        partitions: 1
        ordering: key
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 4d
        max_delay: 30d
        dedup_window: 5m
        keep_unmatched: 0
        keep_unmatched_bytes: 0
        labels:
          - {name: sqs.ContentBasedDeduplication, value: "true"}
          - {name: sqs.CreatedTimestamp, value: "1799096631"}
        groups:
          - name: $default
            lease: 30s
            max_attempts: 5
            backoff: 1s
            backoff_factor: 2
            backoff_cap: 30s
            jitter: 10%
            delays: [0]
            dead_letter_queue: ""
            max_in_flight: 120000
            max_in_flight_per_consumer: 0
            single_active_consumer: false
            record_after: 1s
            key_batches: true
            unlimited_attempts: true
            dead_at_receive: false
            fair: false
            rate: none
            rate_per_key: none
            max_in_flight_per_key: 0
            filter: []
      - name: ticks
        partitions: 1
        ordering: none
        mode: work
        durability: available
        overflow: reject
        strict_sequence: false
        max_body_bytes: 1MiB
        max_bytes: 16GiB
        max_messages: 0
        ttl: 0
        max_delay: 30d
        dedup_window: 5m
        keep_unmatched: 0
        keep_unmatched_bytes: 0
        schedules:
          - name: tick
            every: 1s
            skip_if_pending: true
            body: fired
            paused: true
