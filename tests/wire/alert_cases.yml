# When the alerts of deploy/alerts.yml fire, and when they don't: promtool test rules (test_monitoring.py).
rule_files: [../../deploy/alerts.yml]
evaluation_interval: 15s
tests:
  - name: a node is away for a minute
    interval: 15s
    input_series:
      - series: 'up{job="sierradb", instance="a"}'
        values: '1 1 0x20'
      - series: 'up{job="other", instance="a"}'
        values: '0x20'
    alert_rule_test:
      - {eval_time: 75s, alertname: NodeDown}
      - eval_time: 90s
        alertname: NodeDown
        exp_alerts:
          - exp_labels: {severity: critical, job: sierradb, instance: a}
            exp_annotations: {summary: "a can't be scraped: the node or its machine is down"}

  - name: a node doesn't get ready, and another one needs some minutes
    interval: 1m
    input_series:
      - series: 'sierradb_ready{instance="a"}'
        values: '0x20'
      - series: 'sierradb_ready{instance="b"}'
        values: '0x4 1x16'
    alert_rule_test:
      - {eval_time: 4m, alertname: NotReady}
      - eval_time: 5m
        alertname: NotReady
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "a is running, but isn't ready for clients"}

  - name: buckets without a leader; an election is no reason to wake anybody
    interval: 15s
    input_series:
      - series: 'sierradb_problems{instance="a", reason="no_leader"}'
        values: '0 3 0 3 3 3 3'
      - series: 'sierradb_problems{instance="a", reason="node_away"}'
        values: '1x20'
    alert_rule_test:
      - {eval_time: 15s, alertname: NoLeader}
      - {eval_time: 60s, alertname: NoLeader}
      - eval_time: 75s
        alertname: NoLeader
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, reason: no_leader}
            exp_annotations: {summary: "3 buckets have no leader, as seen by a"}

  - name: a damaged log and a full disk
    interval: 15s
    input_series:
      - series: 'sierradb_log_damaged{instance="a", bucket="0"}'
        values: '0 1'
      - series: 'sierradb_disk_full{instance="a", bucket="0"}'
        values: '0 0'
      - series: 'sierradb_log_damaged{instance="a", bucket="1"}'
        values: '0 0'
      - series: 'sierradb_disk_full{instance="a", bucket="1"}'
        values: '0 1'
    alert_rule_test:
      - {eval_time: 0s, alertname: BucketStopped}
      - eval_time: 15s
        alertname: BucketStopped
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, bucket: "0"}
            exp_annotations: {summary: "bucket 0 on a has a corrupt log or a full disk"}
          - exp_labels: {severity: critical, instance: a, bucket: "1"}
            exp_annotations: {summary: "bucket 1 on a has a corrupt log or a full disk"}

  - name: nobody can log in to a; b is at its limit of connections for a moment; c has a wrong users file
    interval: 15s
    input_series:
      - series: 'sierradb_fault{instance="a", reason="locked_out"}'
        values: '1x24'
      - series: 'sierradb_fault{instance="b", reason="no_connections"}'
        values: '1 1 0x22'
      - series: 'sierradb_fault{instance="c", reason="users_stale"}'
        values: '1x24'
    alert_rule_test:
      - {eval_time: 45s, alertname: ClientsRefused}
      - eval_time: 1m
        alertname: ClientsRefused
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, reason: locked_out}
            exp_annotations: {summary: "new clients can't use a: locked_out"}
      - {eval_time: 4m, alertname: FileNotLoaded}
      - eval_time: 5m
        alertname: FileNotLoaded
        exp_alerts:
          - exp_labels: {severity: warning, instance: c, reason: users_stale}
            exp_annotations: {summary: "c won't serve clients after a restart: users_stale"}

  - name: one bucket's process stays down, and another one needs some minutes to recover
    interval: 1m
    input_series:
      - series: 'sierradb_process_up{instance="a", process="bucketd-0"}'
        values: '0x10'
      - series: 'sierradb_process_up{instance="a", process="bucketd-1"}'
        values: '0x3 1x7'
    alert_rule_test:
      - {eval_time: 4m, alertname: ProcessDown}
      - eval_time: 5m
        alertname: ProcessDown
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, process: bucketd-0}
            exp_annotations: {summary: "bucketd-0 on a doesn't start, or doesn't respond"}

  - name: one disk loses 2 GB an hour of 60, another one of 200
    interval: 10m
    input_series:
      - series: 'sierradb_disk_free_bytes{instance="a"}'
        values: '60000000000-333333333x40'
      - series: 'sierradb_disk_free_bytes{instance="b"}'
        values: '200000000000-333333333x40'
    alert_rule_test:
      - eval_time: 6h
        alertname: DiskFullSoon
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "the disk of a will be full within two days"}

  - name: a replica stays behind, another one catches up
    interval: 1m
    input_series:
      - series: 'sierradb_replica_lag_entries{instance="a", bucket="3"}'
        values: '20000x10'
      - series: 'sierradb_replica_lag_entries{instance="a", bucket="4"}'
        values: '90000 60000 30000 0x10'
    alert_rule_test:
      - {eval_time: 4m, alertname: ReplicaBehind}
      - eval_time: 5m
        alertname: ReplicaBehind
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, bucket: "3"}
            exp_annotations: {summary: "bucket 3 on a is 20000 transactions behind"}

  - name: of a hundred writes two take more than 0.1 s, on another disk none does
    interval: 1m
    input_series:
      - series: 'sierradb_fsync_seconds_bucket{instance="a", bucket="0", le="0.1"}'
        values: '0+98x20'
      - series: 'sierradb_fsync_seconds_bucket{instance="a", bucket="0", le="0.25"}'
        values: '0+100x20'
      - series: 'sierradb_fsync_seconds_bucket{instance="a", bucket="0", le="+Inf"}'
        values: '0+100x20'
      - series: 'sierradb_fsync_seconds_bucket{instance="b", bucket="0", le="0.1"}'
        values: '0+100x20'
      - series: 'sierradb_fsync_seconds_bucket{instance="b", bucket="0", le="+Inf"}'
        values: '0+100x20'
    alert_rule_test:
      - {eval_time: 10m, alertname: SlowDisk}
      - eval_time: 12m
        alertname: SlowDisk
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "p99 disk sync latency on a is 175ms"}

  - name: a link stays down
    interval: 1m
    input_series:
      - {series: 'sierradb_problems{instance="a", reason="link_down"}', values: '0 1x10'}
    alert_rule_test:
      - {eval_time: 5m, alertname: LinkDown}
      - eval_time: 7m
        alertname: LinkDown
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, reason: link_down}
            exp_annotations: {summary: "1 links between nodes are down, as seen by a"}

  - name: one process ends each minute, another one once
    interval: 1m
    input_series:
      - series: 'sierradb_process_restarts_total{instance="a", process="bucketd-1"}'
        values: '0+1x20'
      - series: 'sierradb_process_restarts_total{instance="a", process="netd"}'
        values: '0 0 1x18'
    alert_rule_test:
      - {eval_time: 3m, alertname: Restarts}
      - eval_time: 10m
        alertname: Restarts
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, process: bucketd-1}
            exp_annotations: {summary: "bucketd-1 on a keeps restarting"}

  - name: two nodes have parked events of one group, and an old pending event
    interval: 1m
    input_series:
      - series: 'sierradb_group_parked_events{job="j", instance="a", group="$ce-order billing"}'
        values: '0 1x20'
      - series: 'sierradb_group_parked_events{job="j", instance="b", group="$ce-order billing"}'
        values: '0 2x20'
      - series: 'sierradb_group_parked_events{job="j", instance="a", group="mails senders"}'
        values: '0x20'
      - series: 'sierradb_group_oldest_seconds{job="j", instance="a", group="mails senders"}'
        values: '0+60x20'
      - series: 'sierradb_group_oldest_seconds{job="j", instance="a", group="$ce-order billing"}'
        values: '400x20'
      - series: 'sierradb_group_oldest_seconds{job="j", instance="b", group="$ce-order billing"}'
        values: '400x20'
    alert_rule_test:
      - {eval_time: 0m, alertname: EventsParked}
      - eval_time: 1m
        alertname: EventsParked
        exp_alerts:
          - exp_labels: {severity: warning, job: j, group: $ce-order billing}
            exp_annotations: {summary: "the group $ce-order billing has 3 parked events"}
      - {eval_time: 10m, alertname: GroupStuck}
      - eval_time: 11m
        alertname: GroupStuck
        exp_alerts:
          - exp_labels: {severity: warning, job: j, group: mails senders}
            exp_annotations: {summary: "an event of the group mails senders has been pending for 11m 0s"}

  - name: one projection has died, and another one is silent only as a cut-off node sees it
    interval: 1m
    input_series:
      - series: 'sierradb_reader_idle_seconds{job="j", instance="a", reader="emails"}'
        values: '0 30+60x3'
      - series: 'sierradb_reader_idle_seconds{job="j", instance="a", reader="sales"}'
        values: '0+60x4'
      - series: 'sierradb_reader_idle_seconds{job="j", instance="b", reader="sales"}'
        values: '0x4'
    alert_rule_test:
      - {eval_time: 1m, alertname: ProjectionSilent}
      - eval_time: 2m
        alertname: ProjectionSilent
        exp_alerts:
          - exp_labels: {severity: warning, job: j, reader: emails}
            exp_annotations: {summary: "the projection emails hasn't read for 1m 30s"}

  - name: a group stays at its limit while the leader changes, another one touches it
    interval: 1m
    input_series:
      - series: 'sierradb_groups_full{job="j", instance="a", bucket="0"}'
        values: '0 1x2 0x7'
      - series: 'sierradb_groups_full{job="j", instance="b", bucket="0"}'
        values: '0x3 1x7'
      - series: 'sierradb_groups_full{job="j", instance="a", bucket="1"}'
        values: '1x3 0 1x6'
    alert_rule_test:
      - {eval_time: 5m, alertname: GroupFull}
      - eval_time: 6m
        alertname: GroupFull
        exp_alerts:
          - exp_labels: {severity: warning, job: j, bucket: "0"}
            exp_annotations: {summary: "a group delivers no new events in bucket 0, because too many are pending"}

  - name: one group has no workers, one has slow ones, one passes over what comes, one gets its first events late
    interval: 1m
    input_series:
      - series: 'sierradb_group_lag_events{job="j", instance="a", group="$all left"}'
        values: '10+10x40'
      - series: 'sierradb_group_acknowledged_events_total{job="j", instance="a", group="$all left"}'
        values: '500x40'
      - series: 'sierradb_group_lag_events{job="j", instance="a", group="$all slow"}'
        values: '10+10x40'
      - series: 'sierradb_group_acknowledged_events_total{job="j", instance="a", group="$all slow"}'
        values: '0x40'
      - series: 'sierradb_group_acknowledged_events_total{job="j", instance="b", group="$all slow"}'
        values: '0+1x40'
      - series: 'sierradb_group_lag_events{job="j", instance="a", group="$et-Rare mail"}'
        values: '1 0x27 5x12'
      - series: 'sierradb_group_lag_events{job="j", instance="a", group="$all late"}'
        values: '0x28 5+5x12'
    alert_rule_test:
      - {eval_time: 29m, alertname: GroupFallsBehind}
      - eval_time: 30m
        alertname: GroupFallsBehind
        exp_alerts:
          - exp_labels: {severity: warning, job: j, group: $all left}
            exp_annotations: {summary: "the group $all left is 310 events behind, and acknowledges nothing"}

  - name: ordered readers wait for good on one node, and for an election on another
    interval: 1m
    input_series:
      - series: 'sierradb_order_lag_seconds{instance="a"}'
        values: '0 30+60x5'
      - series: 'sierradb_order_lag_seconds{instance="b"}'
        values: '0 12 2 0x4'
    alert_rule_test:
      - {eval_time: 1m, alertname: OrderLags}
      - eval_time: 2m
        alertname: OrderLags
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "ordered readers on a have waited 1m 30s for a bucket"}

  - name: one transaction waits for a bucket that is down, and another for a failover
    interval: 1m
    input_series:
      - series: 'sierradb_oldest_hold_seconds{job="j", instance="a", bucket="0"}'
        values: '0 9 69 0'
      - series: 'sierradb_oldest_hold_seconds{job="j", instance="b", bucket="1"}'
        values: '0 0 2 0'
    alert_rule_test:
      - {eval_time: 1m, alertname: TransactionHeld}
      - eval_time: 2m
        alertname: TransactionHeld
        exp_alerts:
          - exp_labels: {severity: warning, job: j, bucket: "0"}
            exp_annotations: {summary: "a transaction has held keys in bucket 0 for 1m 9s"}
      - {eval_time: 3m, alertname: TransactionHeld}

  - name: the clocks of one cluster were a day ahead, and another has changed a leader
    interval: 1m
    input_series:
      - series: 'sierradb_position_ahead_seconds{job="j", instance="a"}'
        values: '86400x10'
      - series: 'sierradb_position_ahead_seconds{job="j", instance="b"}'
        values: '86399x10'
      - series: 'sierradb_position_ahead_seconds{job="k", instance="c"}'
        values: '0.25x10'
    alert_rule_test:
      - {eval_time: 4m, alertname: PositionsAhead}
      - eval_time: 5m
        alertname: PositionsAhead
        exp_alerts:
          - exp_labels: {severity: warning, job: j}
            exp_annotations: {summary: "the positions of j are 1d 0h 0m 0s ahead of the time"}

  # Time begins in 1970 here. One certificate ends after 14 days and 5 minutes, one node has none.
  - name: a certificate ends soon
    interval: 1m
    input_series:
      - series: 'sierradb_certificate_expiry_timestamp_seconds{instance="a"}'
        values: '1209900x10'
      - series: 'sierradb_certificate_expiry_timestamp_seconds{instance="b"}'
        values: '0x10'
    alert_rule_test:
      - {eval_time: 5m, alertname: CertificateEnds}
      - eval_time: 6m
        alertname: CertificateEnds
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "the certificate of a expires in 13d 23h 59m 0s"}

  - name: one bucket's erasures stay late, another one catches up after a start
    interval: 1m
    input_series:
      - series: 'sierradb_erasing_late{instance="a", bucket="1"}'
        values: '1x40'
      - series: 'sierradb_erasing_late{instance="b", bucket="1"}'
        values: '1x15 0x25'
    alert_rule_test:
      - {eval_time: 29m, alertname: ErasuresLate}
      - eval_time: 30m
        alertname: ErasuresLate
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, bucket: "1"}
            exp_annotations: {summary: "bucket 1 on a still has erased content on its disk"}

  - name: one bucket's merges fall behind, another one's catch up after a restore
    interval: 1m
    input_series:
      - series: 'sierradb_merges_behind{instance="a", bucket="1"}'
        values: '1x40'
      - series: 'sierradb_merges_behind{instance="b", bucket="1"}'
        values: '1x15 0x25'
    alert_rule_test:
      - {eval_time: 29m, alertname: MergesBehind}
      - eval_time: 30m
        alertname: MergesBehind
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, bucket: "1"}
            exp_annotations: {summary: "bucket 1 on a is behind with its merges"}

  - name: trims are two days late through a failover, an hour late, or late only while a clock is wrong
    interval: 1m
    input_series:
      - series: 'sierradb_retention_delay_seconds{job="orders", instance="a", bucket="1"}'
        values: '172800x8 0x40'
      - series: 'sierradb_retention_delay_seconds{job="orders", instance="b", bucket="1"}'
        values: '0x10 172800x19 0x20'
      - series: 'sierradb_retention_delay_seconds{job="users", instance="c", bucket="0"}'
        values: '3600x50'
      - series: 'sierradb_retention_delay_seconds{job="carts", instance="d", bucket="0"}'
        values: '172800x5 0x45'
    alert_rule_test:
      - {eval_time: 14m, alertname: RetentionLate}
      - eval_time: 15m
        alertname: RetentionLate
        exp_alerts:
          - exp_labels: {severity: warning, job: orders}
            exp_annotations: {summary: "orders trims events by age up to 2d 0h 0m 0s late"}
      - {eval_time: 37m, alertname: RetentionLate}

  # Time begins in 1970 here: the last backup of `orders` was 50 hours before.
  - name: no node of one cluster makes backups, one node of another cluster does
    interval: 1m
    input_series:
      - series: 'sierradb_last_backup_timestamp_seconds{job="orders", instance="a"}'
        values: '-180000x70'
      - series: 'sierradb_last_backup_timestamp_seconds{job="users", instance="b"}'
        values: '-180000x70'
      - series: 'sierradb_last_backup_timestamp_seconds{job="users", instance="c"}'
        values: '-80000x70'
    alert_rule_test:
      - {eval_time: 59m, alertname: NoBackup}
      - eval_time: 60m
        alertname: NoBackup
        exp_alerts:
          - exp_labels: {severity: warning, job: orders}
            exp_annotations: {summary: "the last backup of orders is older than two days, or there is none"}

  # Only the nodes a, c and d make backups. In `orders`, bucket 1 is on none of them.
  - name: the nodes of two clusters hold different buckets
    interval: 1m
    input_series:
      - series: 'sierradb_last_backup_timestamp_seconds{job="orders", instance="a"}'
        values: '-80000x70'
      - series: 'sierradb_stored_events{job="orders", instance="a", bucket="0"}'
        values: '5x70'
      - series: 'sierradb_last_backup_timestamp_seconds{job="orders", instance="b"}'
        values: '-180000x70'
      - series: 'sierradb_stored_events{job="orders", instance="b", bucket="0"}'
        values: '5x70'
      - series: 'sierradb_stored_events{job="orders", instance="b", bucket="1"}'
        values: '5x70'
      - series: 'sierradb_last_backup_timestamp_seconds{job="users", instance="c"}'
        values: '-80000x70'
      - series: 'sierradb_stored_events{job="users", instance="c", bucket="0"}'
        values: '5x70'
      - series: 'sierradb_last_backup_timestamp_seconds{job="users", instance="d"}'
        values: '-80000x70'
      - series: 'sierradb_stored_events{job="users", instance="d", bucket="1"}'
        values: '5x70'
      - series: 'sierradb_last_backup_timestamp_seconds{job="users", instance="e"}'
        values: '-180000x70'
      - series: 'sierradb_stored_events{job="users", instance="e", bucket="0"}'
        values: '5x70'
      - series: 'sierradb_stored_events{job="users", instance="e", bucket="1"}'
        values: '5x70'
    alert_rule_test:
      - eval_time: 60m
        alertname: NoBackup
        exp_alerts:
          - exp_labels: {severity: warning, job: orders}
            exp_annotations: {summary: "the last backup of orders is older than two days, or there is none"}

  - name: one archive is away, one has a short outage, and one has another store's objects
    interval: 1m
    input_series:
      - series: 'sierradb_archive_lag_seconds{instance="a"}'
        values: '5+60x10'
      - series: 'sierradb_archive_lag_seconds{instance="b"}'
        values: '5+60x4 5x5'
      - series: 'sierradb_archive_diverged{instance="c"}'
        values: '0x4 1x5'
      - series: 'sierradb_process_up{instance="a", process="archived"}'
        values: '0x10'
    alert_rule_test:
      - {eval_time: 4m, alertname: ArchiveLags}
      - {eval_time: 10m, alertname: ProcessDown}
      - eval_time: 5m
        alertname: ArchiveLags
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "the archive lacks events of a, or has another history: see `sierradb status`"}
          - exp_labels: {severity: critical, instance: c}
            exp_annotations: {summary: "the archive lacks events of c, or has another history: see `sierradb status`"}

  - name: one cluster's cut stands still, one has no backup, and one has a node that starts
    interval: 1m
    input_series:
      - series: 'sierradb_archive_recovery_point_age_seconds{job="orders", instance="a"}'
        values: '5+60x10'
      - series: 'sierradb_archive_recovery_point_age_seconds{job="orders", instance="b"}'
        values: '5+60x10'
      - series: 'sierradb_archive_unrestorable{job="users", instance="c"}'
        values: '0 1x9'
      - series: 'sierradb_archive_unrestorable{job="carts", instance="d"}'
        values: '0 1 0x8'
    alert_rule_test:
      - {eval_time: 1m, alertname: ArchiveOutdated}
      - eval_time: 2m
        alertname: ArchiveOutdated
        exp_alerts:
          - exp_labels: {severity: critical, job: users}
            exp_annotations: &users
              summary: "a restore of users would lose over 5 minutes, or fail: see `sierradb cluster status`"
      - eval_time: 6m
        alertname: ArchiveOutdated
        exp_alerts:
          - {exp_labels: {severity: critical, job: users}, exp_annotations: *users}
          - exp_labels: {severity: critical, job: orders}
            exp_annotations:
              summary: "a restore of orders would lose over 5 minutes, or fail: see `sierradb cluster status`"

  - name: one archive has lost an object, one refuses deletions, one fails briefly, and one keeps versions
    interval: 1m
    input_series:
      - series: 'sierradb_archive_damaged{instance="a"}'
        values: '0 1x60'
      - series: 'sierradb_archive_failing{instance="b"}'
        values: '1x60'
      - series: 'sierradb_archive_failing{instance="c"}'
        values: '1x10 0x49'
      - series: 'sierradb_archive_erasures_stuck{instance="d"}'
        values: '2x60'
    alert_rule_test:
      - {eval_time: 0m, alertname: ArchiveDamaged}
      - {eval_time: 14m, alertname: ArchiveFails}
      - {eval_time: 59m, alertname: ArchiveKeepsErased}
      - eval_time: 1m
        alertname: ArchiveDamaged
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "a has found missing, corrupt or cold objects: see `sierradb status`"}
      - eval_time: 15m
        alertname: ArchiveFails
        exp_alerts:
          - exp_labels: {severity: warning, instance: b}
            exp_annotations: {summary: "uploads, merges, deletions or reads of b keep failing: see `sierradb status`"}
      - eval_time: 60m
        alertname: ArchiveKeepsErased
        exp_alerts:
          - exp_labels: {severity: warning, instance: d}
            exp_annotations: {summary: "erasures of d wait for the archive: see `sierradb deletions`"}

  - name: a split's fence stops two nodes
    interval: 15s
    input_series:
      - {series: 'sierradb_fault{job="j", instance="a", reason="fenced"}', values: '0 1'}
      - {series: 'sierradb_fault{job="j", instance="b", reason="fenced"}', values: '0 1'}
      - {series: 'sierradb_fault{job="j", instance="c", reason="users_stale"}', values: '1 1'}
    alert_rule_test:
      - {eval_time: 0s, alertname: SplitStopsClients}
      - eval_time: 15s
        alertname: SplitStopsClients
        exp_alerts:
          - exp_labels: {severity: critical, job: j}
            exp_annotations: {summary: "a split has stopped appends and reads on 2 nodes of j"}

  - name: a split stands still, another is slow, a third leaves files, and a fourth store has none
    interval: 1m
    input_series:
      - {series: 'sierradb_split_open{job="still"}', values: '0x9 1x90'}
      - {series: 'sierradb_split_copied_percent{job="still"}', values: '0x100'}
      - {series: 'sierradb_split_open{job="slow"}', values: '1x100'}
      - {series: 'sierradb_split_copied_percent{job="slow"}', values: '1x49 2x50'}
      - {series: 'sierradb_split_leftovers{job="files"}', values: '0x9 1x90'}
      - {series: 'sierradb_split_open{job="none"}', values: '0x100'}
      - {series: 'sierradb_split_copied_percent{job="none"}', values: '0x100'}
      - {series: 'sierradb_split_leftovers{job="none"}', values: '0x100'}
    alert_rule_test:
      - {eval_time: 65m, alertname: SplitStuck}
      - eval_time: 75m
        alertname: SplitStuck
        exp_alerts:
          - exp_labels: {severity: warning, job: still}
            exp_annotations:
              summary: "a split of still has made no progress for an hour: see `sierradb cluster status`"
          - exp_labels: {severity: warning, job: files}
            exp_annotations:
              summary: "a split of files has made no progress for an hour: see `sierradb cluster status`"
