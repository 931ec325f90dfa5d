# dkv's alarms, as a rule file of Prometheus. docs/monitoring.md explains them.
# They watch the job "dkv". The Helm chart puts its release's job in that place.
groups:
  - name: dkv
    rules:
      - alert: DkvDown
        expr: up{job="dkv"} == 0 or absent(up{job="dkv"})
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus gets no metrics from {{ or $labels.instance $labels.job }}."
          description: Look whether the node runs, and at the target's error in Prometheus.
      - alert: DkvNotReady
        expr: dkv_ready{job="dkv"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not ready for clients."
          description: Ask its /readyz for the reason.
      - alert: DkvNoQuorum
        expr: dkv_replication_info{job="dkv",writes="no-replicas"}
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The replica set {{ $labels.set }} has no quorum, and refuses writes."
          description: Start its missing nodes. `dkv cluster status` names them.
      - alert: DkvSlotsUnserved
        expr: redis_cluster_state{job="dkv"} == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} knows of slots that no primary serves."
          description: Start the missing nodes. `dkv cluster status` names them.
      - alert: DkvCopyMissing
        expr: 0 < dkv_replication_members{job="dkv"} < dkv_replication_factor{job="dkv"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The replica set of {{ $labels.instance }} has only {{ $value }} members."
          description: "`dkv cluster status` has the reason, the progress and the time left."
      - alert: DkvSetNotHealing
        expr: dkv_replication_healing_eta_seconds{job="dkv"} < 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The replica set of {{ $labels.instance }} lacks a member, and gets none: {{ $labels.reason }}."
          description: "absent: start the missing node, or an empty one. Otherwise `dkv cluster status` says what to do."
      - alert: DkvSetHealingSlowly
        expr: dkv_replication_healing_eta_seconds{job="dkv"} > 3600
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The replica set of {{ $labels.instance }} lacks a member for another {{ $value | humanizeDuration }}: {{ $labels.reason }}."
          description: Raise cluster-checkpoint-rate, or look at the disk and the network of the new member.
      - alert: DkvSetAtRisk
        expr: max by (job, domain) (dkv_cluster_sets_at_risk{job="dkv"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The loss of one {{ $labels.domain }} would stop a replica set."
          description: "`dkv cluster mend --dry-run` shows what helps."
      - alert: DkvZooKeeperLost
        expr: dkv_coordination_connected{job="dkv"} == 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no session with ZooKeeper."
          description: There is no failover until it is back. Look at the ensemble.
      - alert: DkvZooKeeperServerDown
        expr: dkv_zookeeper_servers_in_quorum{job="dkv"} < dkv_zookeeper_servers{job="dkv"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} finds only {{ $value }} of ZooKeeper's servers in the quorum."
          description: The next lost machine may end all failovers. dkv cluster check names the server.
      - alert: DkvReplicaLagging
        expr: dkv_replication_lag_frames{job="dkv"} > 1000 and deriv(dkv_replication_lag_frames{job="dkv"}[5m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The replica {{ $labels.host }} cannot follow {{ $labels.instance }}."
          description: Look at its disk and its network.
      - alert: DkvWritesRefused
        expr: dkv_writes_refused{job="dkv"} == 1
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} is nearly full, and it refuses writes."
          description: Enlarge the disk, or delete keys.
      - alert: DkvDiskFilling
        expr: >-
          dkv_disk_free_bytes{job="dkv"} < 0.25 * dkv_data_bytes{job="dkv"}
          unless dkv_data_limit_bytes{job="dkv"} > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The free space of {{ $labels.instance }} is less than a quarter of its data."
          description: Enlarge the disk, or delete keys.
      - alert: DkvDataNearLimit
        expr: >-
          dkv_data_bytes{job="dkv"} > 0.8 * (dkv_data_limit_bytes{job="dkv"} > 0)
          and on (job, instance) redis_instance_info{job="dkv",maxmemory_policy="noeviction"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The data of {{ $labels.instance }} is above 80 % of its limit."
          description: Writes get -OOM at 90 %. Enlarge the disk, raise max-data, or delete keys.
      - alert: DkvWritesSlowed
        expr: dkv_lsm_write_pressure{job="dkv"} > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} cannot follow the writes."
          description: Give it a faster disk, or add a replica set.
      - alert: DkvSlowDisk
        expr: dkv_log_last_fsync_seconds{job="dkv"} > 0.1 and rate(dkv_log_fsyncs_total{job="dkv"}[2m]) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A sync takes {{ $value | humanizeDuration }} on {{ $labels.instance }}."
          description: Every write waits for a sync. Look at the disk.
      - alert: DkvDiskStalled
        expr: dkv_disk_wait_seconds{job="dkv"} > 20 or dkv_disk_sync_wait_seconds{job="dkv"} > 20
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A read, write or sync does not return on {{ $labels.instance }}."
          description: Look at its disk or volume, or replace the node.
      - alert: DkvDiskCorrupt
        expr: dkv_disk_corrupt_tables{job="dkv"} + dkv_disk_has_lost_keys{job="dkv"} > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The data of {{ $labels.instance }} is corrupt."
          description: A replica takes a copy from a sound primary. If there is none, restore a backup. Check the disk.
      - alert: DkvDiskRepaired
        expr: increase(dkv_disk_repaired_files_total{job="dkv"}[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has repaired a damaged file."
          description: Its log names the file. Check the disk.
      - alert: DkvScrubOverdue
        expr: time() - (dkv_scrub_last_timestamp_seconds{job="dkv"} > 0) > 30 * 86400 and dkv_scrub_progress_ratio{job="dkv"} > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "No scrub has ended for 30 days on {{ $labels.instance }}."
          description: Damage in cold data stays unnoticed. Send SCRUB, and look at engine-scrub-seconds.
      - alert: DkvStalling
        expr: sum by (job, instance) (rate(dkv_event_loop_stalled_seconds_total{job="dkv"}[5m])) > 0.01
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} answers no client for {{ $value | humanizePercentage }} of the time."
          description: event_loop_stalled_ms in INFO dkv has the cause. See "Stalls" in docs/monitoring.md.
      - alert: DkvMemoryTight
        expr: rate(dkv_gc_forced_seconds_total{job="dkv"}[5m]) > 0.05 and rate(dkv_gc_forced_full_total{job="dkv"}[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} collects garbage for {{ $value | humanizePercentage }} of the time, to stay within maxmemory."
          description: Raise maxmemory.
      - alert: DkvInternalErrors
        expr: increase(dkv_internal_errors_total{job="dkv"}[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "A command or sweep on {{ $labels.instance }} has met a bug, and was taken back."
          description: Report the line `internal error` of its log.
      - alert: DkvMessagesDropped
        expr: increase(dkv_pubsub_dropped_messages_total{job="dkv"}[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has dropped published messages."
          description: Look for a slow node, or a primary without a quorum.
      - alert: DkvCertificateExpires
        expr: dkv_tls_certificate_end_timestamp_seconds{job="dkv"} - time() < 30 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.use }} certificate that {{ $labels.instance }} needs expires in {{ $value | humanizeDuration }}."
          description: Renew it; dkv cluster check names the file. A node reads new files by itself, and ZooKeeper needs a restart.
      - alert: DkvNotFollowing
        expr: dkv_replicaof_up{job="dkv"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} does not follow its master."
          description: INFO replication has the reason.
      - alert: DkvImportLeftOpen
        expr: dkv_feeds{job="dkv"} > 0 unless on (job) dkv_replicaof_up{job="dkv"}
        for: 6h
        labels: { severity: info }
        annotations:
          summary: "An import into {{ $labels.instance }} is open, so nothing is evicted and no slot moves."
          description: If the tool has ended, run `dkv import --end`.
      - alert: DkvBackupBehind
        expr: time() - dkv_backup_restorable_timestamp_seconds{job="dkv"} > 300
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The backup of {{ $labels.instance }} is more than five minutes behind."
          description: backup_error in INFO persistence has the reason.
      - alert: DkvBackupMissing
        expr: >-
          absent(dkv_backup_restorable_timestamp_seconds{job="dkv"})
          or dkv_finding{job="dkv",name="no-backup"} == 1 and on (job) dkv_backup_restorable_timestamp_seconds{job="dkv"}
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ or $labels.instance $labels.job }} has no backup."
          description: Set backup-to on every node.
      - alert: DkvBackupDiffers
        expr: min(dkv_backup_repository{job="dkv"}) != max(dkv_backup_repository{job="dkv"}) or count(dkv_backup_repository{job="dkv"}) < count(dkv_ready{job="dkv"})
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The nodes do not all see the same repository of the backup.
          description: Give every node the same backup-to. `dkv cluster check` names those that differ.
      - alert: DkvBackupLogFilling
        expr: dkv_backup_pending_bytes{job="dkv"} > 0.5 * dkv_backup_log_max_bytes{job="dkv"}
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The log that waits for the repository on {{ $labels.instance }} is at half of its limit."
          description: The backup gets a gap at the limit. Bring the repository back, or raise backup-log-max.
      - alert: DkvBackupGap
        expr: increase(dkv_backup_gaps_total{job="dkv"}[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "The backup of {{ $labels.instance }} has a gap."
          description: "`dkv backup list` shows the moments that cannot be restored."
      - alert: DkvBackupUnverified
        expr: time() - (dkv_backup_verified_timestamp_seconds{job="dkv"} > 0) > 3 * 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has not verified its backup for three hours."
          description: Run `dkv backup verify`.
      - alert: DkvFinding
        expr: dkv_finding{job="dkv",alert="DkvFinding"} == 1
        for: 2m
        labels: { severity: "{{ $labels.weight }}" }
        annotations:
          summary: "{{ $labels.instance }} has the finding {{ $labels.name }}."
          description: "`dkv cluster check` says what to do."
