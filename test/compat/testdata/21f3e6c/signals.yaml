# The keys and the notation that this release has added to a definitions file.
queues:
  - name: signals
    labels: {team: ops}
    keep_unmatched: 1y
    keep_unmatched_bytes: 1MiB
    groups:
      - {name: alarms, filter: "type=alarm", rate: 0.5/s}
    schedules:
      - {name: month-end, cron: "0 9 L * *", headers: {type: alarm}, paused: true}
      - {name: crontab, cron: "0 9 */29 2 */7"}
