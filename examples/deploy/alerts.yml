# Expects one job per cluster, with a name that starts with "distkv". Adjust the thresholds to your workload.
groups:
  - name: distkv
    rules:
      - alert: DistkvQuorumLost
        expr: |
          max by (job) (distkv_partitions_unavailable) > 0
          or max by (job) (distkv_metadata_has_leader) == 0
          or max by (job) (up{job=~"distkv.*"}) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "A node of {{ $labels.job }} reaches no quorum, or all nodes are down"
          description: Run `distkv health`, then start or reconnect the missing nodes. Keep the others running. If the missing ones are gone for good, see docs/recovery.md#lost-quorum.

      - alert: DistkvNodeDown
        expr: up{job=~"distkv.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot be scraped"
          description: Restart the node. A service replaces a lost instance by itself. If a server will not return and the others have a quorum, run `distkv remove`.

      - alert: DistkvNodeNotReady
        expr: distkv_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: Run `distkv health` and read the node's log.

      - alert: DistkvUnderReplicated
        expr: max by (job) (distkv_partitions_under_replicated) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Partitions of {{ $labels.job }} lack replicas"
          description: Run `distkv health`, and stop no other node until it passes.

      - alert: DistkvNoFailureTolerated
        expr: min by (job) (distkv_failures_tolerated) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "One more node failure would stop partitions of {{ $labels.job }}, or its metadata group"
          description: Start the nodes that are down. Run at least three nodes, with a replication factor of 3 or more.

      - alert: DistkvQuorumInOneZone
        expr: max by (job) (distkv_groups_dependent_on_one_zone) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The loss of one zone would stop partitions of {{ $labels.job }}, or its metadata group"
          description: Spread the nodes over at least three zones. `distkv health` names the zone.

      - alert: DistkvQuorumOnOneMachine
        expr: max by (job) (distkv_groups_dependent_on_one_machine) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The loss of one machine would stop partitions of {{ $labels.job }}, or its metadata group"
          description: Spread the nodes over at least three machines. `distkv health` names the nodes that share one.

      - alert: DistkvReplicaLag
        expr: distkv_replica_lag_entries > 10000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A follower of {{ $labels.instance }} is far behind"
          description: Find it with `distkv health`, and check its disk and network.

      - alert: DistkvCorruptReplica
        expr: distkv_replicas_corrupt > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has a corrupt replica"
          description: Check the node's log and disk.

      - alert: DistkvFrequentLeaderChanges
        expr: |
          sum by (job) (increase(distkv_leader_changes_total[10m]))
          > 3 * (max by (job) (distkv_partitions) + 1)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Leaders of {{ $labels.job }} keep changing"
          description: Check for slow disks and packet loss, or raise election_timeout.

      - alert: DistkvOverloaded
        expr: rate(distkv_requests_rejected_total[5m]) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejects requests"
          description: Lower the clients' concurrency, raise memory_limit, or check the disk.

      - alert: DistkvHighErrorRate
        expr: |
          sum by (job) (rate(distkv_request_errors_total{kind=~"Unavailable|Timeout|Overloaded|Internal"}[5m]))
          / sum by (job) (rate(distkv_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "More than 5% of the requests to {{ $labels.job }} fail"
          description: Run `distkv health`, and check the error kinds on the dashboard.

      - alert: DistkvSlowFsync
        expr: histogram_quantile(0.99, rate(distkv_fsync_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow"
          description: Move other load off the disk, or use a faster one.

      - alert: DistkvDiskLow
        expr: distkv_disk_free_bytes < 2 * 1024 ^ 3 or distkv_disk_free_bytes < distkv_data_bytes / 5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is low on disk space"
          description: Enlarge the disk, add nodes or delete keys.

      - alert: DistkvDiskFull
        expr: distkv_disk_full == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses writes because its disk is full"
          description: Free space or enlarge the disk.

      - alert: DistkvDiskStalled
        expr: distkv_disk_stalled == 1
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} completes no writes"
          description: Check the disk. Stop no other node until it works.

      - alert: DistkvSizeQuotaReached
        expr: max by (job) (distkv_size_quotas_reached) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A prefix of {{ $labels.job }} refuses writes"
          description: Run `distkv quota list`, then delete keys or raise the quota.

      - alert: DistkvQuotaRefusals
        expr: sum by (job) (increase(distkv_quota_refusals_total[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A quota of {{ $labels.job }} keeps refusing requests"
          description: Run `distkv top` to see the user or prefix, then reduce the use or raise the quota.

      - alert: DistkvClockSkew
        expr: max by (job) (distkv_clock_skew_seconds) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of {{ $labels.job }} differ by more than 5 s"
          description: Check time synchronization. At 300 s, nodes refuse each other.

      - alert: DistkvBackupOld
        expr: time() - max by (job) (distkv_last_backup_timestamp_seconds) > 30 * 3600 unless on (job) distkv_archive_lag_seconds
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has no recent backup"
          description: Check the job that runs `distkv backup`. With backup_dir, `distkv health` gives the cause.

      - alert: DistkvArchiveLag
        expr: min by (job) (distkv_archive_lag_seconds) > 90
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The archive of {{ $labels.job }} lacks recent writes"
          description: A loss of all disks would lose them. `distkv health` gives the cause.

      - alert: DistkvDeadJobs
        expr: max by (job, queue) (distkv_queue_jobs{state="dead"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "The queue {{ $labels.queue }} of {{ $labels.job }} has dead jobs"
          description: Read their errors with `distkv queue dead NAME --json`. Remove the cause, then run `distkv queue requeue NAME --all`.

      - alert: DistkvJobsWaiting
        expr: max by (job, queue) (distkv_queue_wait_seconds) > 600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Jobs wait for more than 10 minutes in the queue {{ $labels.queue }} of {{ $labels.job }}"
          description: Check that its workers run and that their handlers return, or raise their concurrency.

      - alert: DistkvCertificateExpiring
        expr: distkv_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within 14 days"
          description: Replace tls.crt and tls.key. No restart is needed.

      - alert: DistkvCaExpiring
        expr: distkv_ca_expiry_timestamp_seconds - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "A CA that {{ $labels.instance }} trusts expires within 30 days"
          description: Rotate the CA, then remove the old one from ca.crt.

      - alert: DistkvTlsReloadFailed
        expr: distkv_tls_reload_failed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejected its new TLS files or secret_file"
          description: A new secret, certificate or revocation may not be in force. Fix the file that its log names before the node next restarts.

      - alert: DistkvTaskRestarted
        expr: increase(distkv_task_restarts_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} restarted a background task or its storage"
          description: Its log has the cause. Repair a failing disk or raise the limit of open files; report a panic.
