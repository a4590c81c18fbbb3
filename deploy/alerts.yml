# Alerts for Prometheus: copy this file to the folder that `rule_files` names. docs/operate/monitoring.md says how to
# scrape nodes, and what to do when one of these fires.
groups:
  - name: sierradb
    rules:
      - alert: NodeDown
        expr: up{job="sierradb"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} can't be scraped: the node or its machine is down"

      - alert: NotReady
        expr: sierradb_ready == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is running, but isn't ready for clients"

      - alert: NoLeader
        expr: sierradb_problems{reason="no_leader"} > 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} buckets have no leader, as seen by {{ $labels.instance }}"

      - alert: BucketStopped
        expr: sierradb_log_damaged == 1 or sierradb_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: "bucket {{ $labels.bucket }} on {{ $labels.instance }} has a corrupt log or a full disk"

      - alert: ClientsRefused
        expr: sierradb_fault{reason=~"locked_out|no_certificate|certificate_invalid|no_connections"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "new clients can't use {{ $labels.instance }}: {{ $labels.reason }}"

      - alert: SplitStopsClients
        expr: sum by (job) (sierradb_fault{reason="fenced"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "a split has stopped appends and reads on {{ $value }} nodes of {{ $labels.job }}"

      - alert: ProcessDown
        expr: sierradb_process_up{process!~"webd|archived"} == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.process }} on {{ $labels.instance }} doesn't start, or doesn't respond"

      - alert: FileNotLoaded
        expr: sierradb_fault{reason=~"users_stale|certificate_stale"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} won't serve clients after a restart: {{ $labels.reason }}"

      - alert: DiskFullSoon
        expr: predict_linear(sierradb_disk_free_bytes[6h], 2 * 86400) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} will be full within two days"

      - alert: ReplicaBehind
        expr: sierradb_replica_lag_entries > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "bucket {{ $labels.bucket }} on {{ $labels.instance }} is {{ $value }} transactions behind"

      - alert: LinkDown
        expr: sierradb_problems{reason="link_down"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} links between nodes are down, as seen by {{ $labels.instance }}"

      - alert: SlowDisk
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(sierradb_fsync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "p99 disk sync latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}"

      - alert: Restarts
        expr: increase(sierradb_process_restarts_total[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.process }} on {{ $labels.instance }} keeps restarting"

      # A node that was down starts compaction within 10 minutes.
      - alert: ErasuresLate
        expr: sierradb_erasing_late == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "bucket {{ $labels.bucket }} on {{ $labels.instance }} still has erased content on its disk"

      # Only a bucket's leader reports the delay, so a failover must not restart the wait. A crash or a split may cost
      # an hour.
      - alert: RetentionLate
        expr: max by (job) (max_over_time(sierradb_retention_delay_seconds[5m])) > 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} trims events by age up to {{ $value | humanizeDuration }} late"

      # Merges are also behind for a while after an upgrade or a restore.
      - alert: MergesBehind
        expr: sierradb_merges_behind == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "bucket {{ $labels.bucket }} on {{ $labels.instance }} is behind with its merges"

      # A split is stuck if its progress has stood still for an hour, or a node keeps buckets that aren't in service.
      - alert: SplitStuck
        expr: >-
          max by (job) (
            (sierradb_split_open == 1 and sierradb_split_open offset 1h == 1
              and changes(sierradb_split_copied_percent[1h]) == 0)
            or (min_over_time(sierradb_split_leftovers[1h]) == 1 and sierradb_split_leftovers offset 1h == 1))
        labels: {severity: warning}
        annotations:
          summary: "a split of {{ $labels.job }} has made no progress for an hour: see `sierradb cluster status`"

      # Each node reports a group's events in the buckets that it leads.
      - alert: EventsParked
        expr: sum by (job, group) (sierradb_group_parked_events) > 0
        labels: {severity: warning}
        annotations:
          summary: "the group {{ $labels.group }} has {{ $value }} parked events"

      - alert: GroupStuck
        expr: max by (job, group) (sierradb_group_oldest_seconds) > 600
        labels: {severity: warning}
        annotations:
          summary: "an event of the group {{ $labels.group }} has been pending for {{ $value | humanizeDuration }}"

      # A busy group may touch its limit for a moment.
      - alert: GroupFull
        expr: sum by (job, bucket) (sierradb_groups_full) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "a group delivers no new events in bucket {{ $labels.bucket }}, because too many are pending"

      # Lag must persist for the whole window, so that an idle group doesn't fire on its first new event.
      - alert: GroupFallsBehind
        expr: |
          sum by (job, group) (sierradb_group_lag_events) > sum by (job, group) (sierradb_group_lag_events offset 30m)
          and min_over_time(sum by (job, group) (sierradb_group_lag_events)[30m:1m]) > 0
          unless sum by (job, group) (increase(sierradb_group_acknowledged_events_total[30m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "the group {{ $labels.group }} is {{ $value }} events behind, and acknowledges nothing"

      # The nodes forget a retired name after a day.
      - alert: ProjectionSilent
        expr: min by (job, reader) (sierradb_reader_idle_seconds) > 60
        labels: {severity: warning}
        annotations:
          summary: "the projection {{ $labels.reader }} hasn't read for {{ $value | humanizeDuration }}"

      - alert: OrderLags
        expr: sierradb_order_lag_seconds > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "ordered readers on {{ $labels.instance }} have waited {{ $value | humanizeDuration }} for a bucket"

      # A failover ends sooner.
      - alert: TransactionHeld
        expr: max by (job, bucket) (sierradb_oldest_hold_seconds) > 10
        labels: {severity: warning}
        annotations:
          summary: "a transaction has held keys in bucket {{ $labels.bucket }} for {{ $value | humanizeDuration }}"

      # All nodes of a cluster share the highest position.
      - alert: PositionsAhead
        expr: max by (job) (sierradb_position_ahead_seconds) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the positions of {{ $labels.job }} are {{ $value | humanizeDuration }} ahead of the time"

      - alert: CertificateEnds
        expr: (sierradb_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"

      # Each bucket needs the backup of one node that holds it. If no bucket reports, any node's backup counts.
      - alert: NoBackup
        expr: >-
          time() - (
            min by (job) (max by (job, bucket) (
              0 * sierradb_stored_events + on (job, instance) group_left () sierradb_last_backup_timestamp_seconds))
            or max by (job) (sierradb_last_backup_timestamp_seconds)
          ) > 2 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "the last backup of {{ $labels.job }} is older than two days, or there is none"

      # The lag also grows while archived is down.
      - alert: ArchiveLags
        expr: sierradb_archive_lag_seconds > 300 or sierradb_archive_diverged > 0
        labels: {severity: critical}
        annotations:
          summary: "the archive lacks events of {{ $labels.instance }}, or has another history: see `sierradb status`"

      # Each node tells the recovery point of its whole cluster.
      - alert: ArchiveOutdated
        expr: >-
          max by (job) (sierradb_archive_recovery_point_age_seconds) > 300
          or max by (job) (sierradb_archive_unrestorable) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "a restore of {{ $labels.job }} would lose over 5 minutes, or fail: see `sierradb cluster status`"

      - alert: ArchiveDamaged
        expr: sierradb_archive_damaged > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found missing, corrupt or cold objects: see `sierradb status`"

      - alert: ArchiveFails
        expr: sierradb_archive_failing > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "uploads, merges, deletions or reads of {{ $labels.instance }} keep failing: see `sierradb status`"

      - alert: ArchiveKeepsErased
        expr: sierradb_archive_erasures_stuck > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "erasures of {{ $labels.instance }} wait for the archive: see `sierradb deletions`"
