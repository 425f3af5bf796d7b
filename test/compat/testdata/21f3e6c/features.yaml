# The keys that this release has added to a definitions file.
queues:
  - name: reports
    labels: [{name: team, value: sales}]
    groups:
      - {name: mailer, filter: "kind=report", rate: 100/1s, rate_per_key: 50/1s, max_in_flight_per_key: 5}
    schedules:
      - name: leap-day
        cron: "30 2 29 2 *"
        zone: Europe/Berlin
        body: '{"report":"sales"}'
        headers: [{name: kind, value: report}]
        priority: 3
        ttl: 7d
        missed: all
        skip_if_pending: true
      - {name: poll, every: 5m, paused: true}
