# Prometheus alert rules of a TierQ fleet. Scrape the admin listener of every host at /metrics. The runbook is
# docs/operate/runbook.md; every rule names its section, and the section names the rule.
# Every full replica exposes the series of its partition, so rules take their maximum first: see monitor.md.
groups:
  - name: tierq
    rules:
      - alert: TierQNoLeader
        expr: min by (queue, partition) (tierq_quorum_state) == 3
        for: 15s
        labels: {severity: page}
        annotations:
          summary: "Partition {{ $labels.partition }} of queue {{ $labels.queue }} has no leader: publishes and deliveries have stopped."
          runbook_url: docs/operate/runbook.md#rb-4
      - alert: TierQReadOnly
        expr: count by (queue, partition) (tierq_quorum_state == 2) > 0
        for: 15s
        labels: {severity: page}
        annotations:
          summary: "Partition {{ $labels.partition }} of queue {{ $labels.queue }} is read-only: publishes are refused, but deliveries continue."
          runbook_url: docs/operate/runbook.md#rb-1
      - alert: TierQQuorumSoft
        expr: count by (queue, partition) (tierq_quorum_state == 1) > 0
        for: 1m
        labels: {severity: warn}
        annotations:
          summary: "Partition {{ $labels.partition }} of queue {{ $labels.queue }} has a full replica that is lost or behind."
          runbook_url: docs/operate/runbook.md#rb-1
      - alert: TierQOneDataCopy
        expr: max by (queue, partition) (tierq_data_copies) < 2 unless max by (queue, partition) (tierq_full_voters) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "Queue {{ $labels.queue }}, partition {{ $labels.partition }}: new messages are on one disk only."
          runbook_url: docs/operate/runbook.md#rb-1
      - alert: TierQQuarantined
        expr: count by (queue, partition) (tierq_replica_quarantined == 1 or tierq_quorum_state == 4) > 0
        labels: {severity: page}
        annotations:
          summary: "A replica of partition {{ $labels.partition }} of queue {{ $labels.queue }} differs from the others, and is isolated."
          runbook_url: docs/operate/runbook.md#rb-2
      - alert: TierQCatalogDiffers
        expr: count by (instance) (tierq_catalog_quarantined == 1 or tierq_catalog_undecided == 1) > 0
        labels: {severity: page}
        annotations:
          summary: "The replica of the catalog on {{ $labels.instance }} differs from another replica."
          runbook_url: docs/operate/runbook.md#rb-30
      - alert: TierQUndecided
        expr: count by (queue, partition) (tierq_divergent_undecided == 1) > 0
        labels: {severity: page}
        annotations:
          summary: "The replicas of {{ $labels.queue }}/{{ $labels.partition }} differ: an operator must choose a side."
          runbook_url: docs/operate/runbook.md#rb-2
      # A quarantine can begin and end between two scrapes, so this rule reads a counter.
      - alert: TierQReplicasDiffered
        expr: sum by (instance) (increase(tierq_check_rounds_total{verdict=~"divergent.*"}[1h])) > 0
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }} found differing replicas within the last hour: see `tierq events`."
          runbook_url: docs/operate/runbook.md#rb-2
      - alert: TierQReplicasFlawed
        expr: sum by (instance) (tierq_check_flawed_replicas) > 0
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} partitions on {{ $labels.instance }} have the same bad record in all replicas."
          runbook_url: docs/operate/runbook.md#rb-2
      - alert: TierQCheckOverdue
        expr: sum by (instance) (tierq_check_overdue_replicas) > 0
        for: 5m
        labels: {severity: warn}
        annotations:
          summary: "{{ $value }} replicas of {{ $labels.instance }} have waited three intervals for a comparison."
          runbook_url: docs/operate/runbook.md#rb-2
      - alert: TierQScrubFailed
        expr: sum by (instance) (increase(tierq_check_scrubs_total{result=~"damaged|failed"}[1h])) > 0
        labels: {severity: warn}
        annotations:
          summary: "A scrub of {{ $labels.instance }} found damage, or could not read, within the last hour."
          runbook_url: docs/operate/runbook.md#rb-2
      - alert: TierQReplicaDamaged
        expr: sum by (instance) (tierq_replicas_damaged) > 0
        for: 1m
        labels: {severity: warn}
        annotations:
          summary: "{{ $value }} replicas of {{ $labels.instance }} are damaged on its disk: they are being repaired, or wait for a repair."
          runbook_url: docs/operate/runbook.md#rb-2
      - alert: TierQCatchUpStuck
        expr: sum by (instance) (tierq_catchup_replicas{phase=~"waiting|proving|given_up"}) > 0
        for: 30m
        labels: {severity: warn}
        annotations:
          summary: "{{ $value }} replicas of {{ $labels.instance }} wait to catch up, or to be verified."
          runbook_url: docs/operate/runbook.md#rb-1
      - alert: TierQColdCatchUpStuck
        expr: tierq_cold_replicas_behind > 0 and delta(tierq_cold_replicas_behind[5m]) >= 0
        for: 30m
        labels: {severity: warn}
        annotations:
          summary: "{{ $value }} cold replicas of {{ $labels.instance }} wait to catch up, and the number does not fall."
          runbook_url: docs/operate/runbook.md#rb-1
      - alert: TierQLeaderChanged
        expr: changes((max by (queue, partition) (tierq_leader_epoch) > 0)[10m:15s]) > 0
        labels: {severity: warn}
        annotations:
          summary: "Partition {{ $labels.partition }} of queue {{ $labels.queue }} has elected a leader within 10 minutes."
          runbook_url: docs/operate/runbook.md#rb-3
      - alert: TierQHostSilent
        expr: max by (host) (tierq_host_heard{role="full"}) == 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "No host can reach host {{ $labels.host }}."
          runbook_url: docs/operate/runbook.md#rb-3
      - alert: TierQWitnessSilent
        expr: max by (host) (tierq_host_heard{role="witness"}) == 0
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "No host can reach witness host {{ $labels.host }}: losing one more host stops its queues."
          runbook_url: docs/operate/runbook.md#rb-6
      - alert: TierQHostWithoutVote
        expr: max by (host) (tierq_host_reachable{port="raft"}) == 0 and max by (host) (tierq_host_heard) == 1
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "Host {{ $labels.host }} runs, but has no vote: check its raft port. One more loss stops its queues."
          runbook_url: docs/operate/runbook.md#rb-6
      - alert: TierQLinkCut
        expr: min by (host, port) (tierq_host_reachable and ignoring (port) tierq_host_heard == 1) == 0
        for: 2m
        labels: {severity: warn}
        annotations:
          summary: "A {{ $labels.port }} link of host {{ $labels.host }} is cut: tierq doctor names the port."
          runbook_url: docs/operate/runbook.md#rb-24
      - alert: TierQHostsCutApart
        expr: max by (host, other) (tierq_link_state{state="cut"}) == 1
        for: 30s
        labels: {severity: warn}
        annotations:
          summary: "Hosts {{ $labels.host }} and {{ $labels.other }} run, but do not reach each other."
          runbook_url: docs/operate/runbook.md#rb-24
      - alert: TierQLinkSlow
        expr: max by (host, other) (tierq_link_state{state="slow"}) == 1
        for: 2m
        labels: {severity: warn}
        annotations:
          summary: "The link between hosts {{ $labels.host }} and {{ $labels.other }} is slow, or loses packets."
          runbook_url: docs/operate/runbook.md#rb-24
      # The other hosts have this series too, so the rule also fires if the stalled host answers no scrape.
      - alert: TierQHostStalled
        expr: max by (host, cause) (tierq_host_state{state="stalled"}) == 1
        for: 15s
        labels: {severity: page}
        annotations:
          summary: "The {{ $labels.cause }} of host {{ $labels.host }} is stalled: the host answers, but does no work."
          runbook_url: docs/operate/runbook.md#rb-23
      - alert: TierQHostSlow
        expr: max by (host, cause) (tierq_host_state{state="slow"}) == 1
        for: 2m
        labels: {severity: warn}
        annotations:
          summary: "Host {{ $labels.host }} is much slower than the other hosts, because of its {{ $labels.cause }}."
          runbook_url: docs/operate/runbook.md#rb-23
      - alert: TierQReplicaNotReplaced
        expr: max(tierq_replica_moves{state="blocked"}) > 0
        for: 5m
        labels: {severity: warn}
        annotations:
          summary: "{{ $value }} replicas are lost or on a drained host, and no host can take them."
          runbook_url: docs/operate/runbook.md#rb-9
      - alert: TierQCertificateEnds
        expr: min by (instance, use) (tierq_certificate_expiry_seconds) < 1209600
        labels: {severity: warn}
        annotations:
          summary: "The {{ $labels.use }} certificate of {{ $labels.instance }}, or its CA, expires in {{ $value | humanizeDuration }}."
          runbook_url: docs/operate/runbook.md#rb-10
      - alert: TierQDiskFilling
        expr: tierq_disk_headroom_bytes < 0
        for: 10m
        labels: {severity: warn}
        annotations:
          summary: "The data disk of {{ $labels.instance }} is filling up."
          runbook_url: docs/operate/runbook.md#rb-5
      - alert: TierQDiskLow
        expr: tierq_disk_low == 1
        labels: {severity: page}
        annotations:
          summary: "The data disk of {{ $labels.instance }} is nearly full: publishes are refused."
          runbook_url: docs/operate/runbook.md#rb-5
      - alert: TierQInodesLow
        expr: tierq_disk_free_inodes_ratio < 0.1
        labels: {severity: warn}
        annotations:
          summary: "Only {{ $value | humanizePercentage }} of the inodes on the data disk of {{ $labels.instance }} are free."
          runbook_url: docs/operate/runbook.md#rb-5
      - alert: TierQMemoryLow
        expr: avg_over_time(tierq_memory_low[5m]) > 0.1
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }} is near its memory limit, and refuses new work."
          runbook_url: docs/operate/runbook.md#rb-15
      # This rule sees only writes that have ended. TierQHostStalled sees a write that hangs.
      - alert: TierQSlowDisk
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(tierq_wal_fsync_seconds_bucket[5m]))) > 0.1 or histogram_quantile(0.99, sum by (instance, le) (rate(tierq_wal_write_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: {severity: warn}
        annotations:
          summary: "The P99 latency of writes or fsyncs is above 100 ms on {{ $labels.instance }}."
          runbook_url: docs/operate/runbook.md#rb-12
      - alert: TierQBacklogGrows
        expr: |
          sum by (queue, group) (max by (queue, partition, group) (tierq_group_unfinished)) > 10000
          and deriv(sum by (queue, group) (max by (queue, partition, group) (tierq_group_unfinished))[15m:1m]) > 0
        for: 30m
        labels: {severity: warn}
        annotations:
          summary: "Group {{ $labels.group }} of queue {{ $labels.queue }} is falling behind."
          runbook_url: docs/operate/runbook.md#rb-13
      - alert: TierQDeadLetters
        # The second half is for hosts of a version without the counter.
        expr: |
          sum by (queue, group) (
            max by (queue, partition, group) (tierq_group_dead_total)
            - min_over_time(max by (queue, partition, group) (tierq_group_dead_total)[10m:15s])
          ) > 0
          or sum by (queue, group) (
            max by (queue, partition, group) (tierq_group_dead)
            - min_over_time(max by (queue, partition, group) (tierq_group_dead)[10m:15s])
          ) > 0
        labels: {severity: warn}
        annotations:
          summary: "Group {{ $labels.group }} of queue {{ $labels.queue }} has new dead letters."
          runbook_url: docs/operate/runbook.md#rb-14
      - alert: TierQDeadLettersParked
        expr: max by (queue, group) (tierq_outbox_parked_seconds) > 300
        labels: {severity: warn}
        annotations:
          summary: "Dead letters of group {{ $labels.group }} of queue {{ $labels.queue }} cannot move to their DLQ."
          runbook_url: docs/operate/runbook.md#rb-14
      - alert: TierQMessagesUnprocessed
        expr: |
          sum by (queue, group, end) (
            max by (queue, partition, group, end) (tierq_group_ended_total{end=~"expired|dropped"})
            - min_over_time(
              max by (queue, partition, group, end) (tierq_group_ended_total{end=~"expired|dropped"})[10m:15s])
          ) > 0
          or sum by (queue) (
            max by (queue, partition) (tierq_partition_lost_without_group_total)
            - min_over_time(max by (queue, partition) (tierq_partition_lost_without_group_total)[10m:15s])
          ) > 0
          or sum by (queue) (
            max by (queue, partition) (tierq_partition_unmatched_total)
            - min_over_time(max by (queue, partition) (tierq_partition_unmatched_total)[10m:15s])
          ) > 0
        labels: {severity: warn}
        annotations:
          summary: "Messages of queue {{ $labels.queue }} have ended without being processed."
          runbook_url: docs/operate/runbook.md#rb-26
      - alert: TierQGrowthStandsStill
        expr: max by (queue, phase) (tierq_queue_growing_seconds) > 300
        labels: {severity: warn}
        annotations:
          summary: "Adding partitions to {{ $labels.queue }} has taken {{ $value | humanizeDuration }}: phase {{ $labels.phase }}."
          runbook_url: docs/operate/runbook.md#rb-16
      - alert: TierQScheduleStuck
        expr: max by (queue) (tierq_schedule_stuck) > 0
        for: 1m
        labels: {severity: warn}
        annotations:
          summary: "A schedule of queue {{ $labels.queue }} does not fire."
          runbook_url: docs/operate/runbook.md#rb-15
      - alert: TierQRefusals
        expr: sum by (code) (rate(tierq_refusals_total{code=~"QUEUE_FULL|BACKPRESSURE|STORAGE_HIGH_WATERMARK|IN_SYNC_REPLICAS_NOT_ENOUGH|READ_ONLY_DEGRADED"}[5m])) > 1
        for: 5m
        labels: {severity: warn}
        annotations:
          summary: "Calls are refused with {{ $labels.code }}."
          runbook_url: docs/operate/runbook.md#rb-15
      - alert: TierQClockRefused
        expr: max by (instance) (tierq_clock_refused) > 0
        for: 15s
        labels: {severity: page}
        annotations:
          summary: "The clock of host {{ $labels.instance }} differs from the others': it publishes and delivers nothing."
          runbook_url: docs/operate/runbook.md#rb-17
      - alert: TierQClockDisputed
        expr: max by (instance) (tierq_clock_disputed) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The clock of host {{ $labels.instance }} differs from another's, and no majority decides."
          runbook_url: docs/operate/runbook.md#rb-17
      - alert: TierQStoreStalled
        expr: rate(tierq_store_stalled_seconds_total[2m]) > 0.1 or tierq_store_flushing_seconds > 30
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The store of {{ $labels.instance }} stalls: its replicas cannot apply writes."
          runbook_url: docs/operate/runbook.md#rb-12
      - alert: TierQQueueFull
        expr: max by (queue, partition) (tierq_partition_fill_ratio) >= 0.9
        for: 5m
        labels: {severity: warn}
        annotations:
          summary: "Partition {{ $labels.partition }} of queue {{ $labels.queue }} is at or near its limit."
          runbook_url: docs/operate/runbook.md#rb-15
      - alert: TierQConnectionsRefused
        expr: increase(tierq_connections_refused_total[5m]) > 0
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }} refuses connections: its limit of open files is too low for its clients."
          runbook_url: docs/operate/runbook.md#rb-15
      - alert: TierQTenantNearQuota
        expr: max by (tenant, quota) (tierq_tenant_quota_used{quota=~"bytes|groups|leases|streams"} / tierq_tenant_quota_limit) >= 0.9
        for: 5m
        labels: {severity: warn}
        annotations:
          summary: "Tenant {{ $labels.tenant }} is at or near its quota of {{ $labels.quota }}."
          runbook_url: docs/operate/runbook.md#rb-15
      - alert: TierQHostNearBound
        expr: tierq_host_bound_used / tierq_host_bound_limit >= 0.9
        for: 5m
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }} is at or near its bound of {{ $labels.bound }}, which all tenants share."
          runbook_url: docs/operate/runbook.md#rb-15
      - alert: TierQIssuerDown
        expr: tierq_issuer_up == 0
        for: 5m
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }} cannot read the keys of {{ $labels.issuer }}: JWTs of new keys are refused."
          runbook_url: docs/operate/runbook.md#rb-15
      # Without any backup, the age counts from the start of the fleet.
      - alert: TierQBackupOverdue
        expr: min(tierq_backup_age_seconds) > 36 * 3600
        for: 10m
        labels: {severity: warn}
        annotations:
          summary: "The fleet has had no backup for {{ $value | humanizeDuration }}."
          runbook_url: docs/operate/runbook.md#rb-25
      - alert: TierQStandbyBehind
        expr: max by (standby) (tierq_standby_lag_seconds) >= 10
        for: 2m
        labels: {severity: warn}
        annotations:
          summary: "Standby host {{ $labels.standby }} lacks the writes of the last {{ $value | humanizeDuration }}."
          runbook_url: docs/operate/runbook.md#rb-29
      - alert: TierQStandbyUncovered
        expr: max(tierq_standby_uncovered_partitions) > 0
        for: 10m
        labels: {severity: warn}
        annotations:
          summary: "{{ $value }} partitions have no replica on a standby."
          runbook_url: docs/operate/runbook.md#rb-29
      - alert: TierQTrailStalled
        expr: tierq_trail_wait_seconds > 60 or increase(tierq_trail_lost_total[10m]) > 0
        labels: {severity: warn}
        annotations:
          summary: "{{ $labels.instance }} cannot write the audit log: admin operations are refused or only logged."
          runbook_url: docs/operate/runbook.md#rb-22
