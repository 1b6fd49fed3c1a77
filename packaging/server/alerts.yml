# Alert rules for Prometheus. Load this file with `rule_files`, and name the job that scrapes the
# servers' admin ports kimberlite. `cargo xtask test alerts` runs the tests in alerts.test.yml.
groups:
  - name: kimberlite
    rules:
      - alert: KimberliteDown
        expr: up{job="kimberlite"} == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          action: Read the end of its log, then start it again.
      - alert: KimberliteTargetVanished
        # Requires stable instance labels: on Kubernetes, use the pod name rather than its address.
        expr: max by (job, instance) (max_over_time(up{job="kimberlite"}[1d])) unless on (job, instance) up
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is no longer a scrape target"
          action: Check service discovery. If the server was retired, silence this alert for a day.
      - alert: KimberliteHasNoTargets
        expr: absent(up{job="kimberlite"})
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus scrapes no Kimberlite server"
          action: Check service discovery, and that the job is named kimberlite.
      - alert: KimberliteUnhealthy
        expr: kimberlite_healthy == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} accepts no writes"
          action: /healthz reports the reason. Restart the server; if the disk failed, repair it first.
      - alert: KimberliteDataDamaged
        # The counter keeps its value after an online repair, so only its increase counts.
        expr: increase(kimberlite_corruption_total[10m]) > 0 or kimberlite_damaged_places > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} found damaged data"
          action: The log names the file. Members repair themselves; otherwise stop the server and run `kimberlite repair DIRECTORY --from BACKUP_OR_ADDRESS`.
      - alert: KimberliteCompactionIsOverdue
        expr: kimberlite_compaction_overdue == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} still stores removed events"
          action: The log names any obstacle. Otherwise, raise removal.bytes_per_second.
      - alert: KimberliteMaintenanceIsFailing
        expr: kimberlite_maintenance_failing == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.task }} keeps failing on {{ $labels.instance }}"
          action: The log names the cause, such as a full disk.
      - alert: KimberliteExpiryIsSuspended
        expr: kimberlite_expiry_suspended_tenants > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has suspended automatic expiry"
          action: Check the clock, and after a restore the holds and policies. Then run `kimberlite clock confirm DATE` for each tenant in the leader's log.
      - alert: KimberliteRemovalIsDisabled
        expr: kimberlite_removal_stalled_tenants > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has expiry policies or open erasure requests, but removal is disabled"
          action: Set enabled = true in its [removal] section, and restart it. Events that are due will then expire.
      - alert: KimberliteTenantIsFrozen
        expr: kimberlite_frozen_tenants{state="frozen"} > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "A tenant of {{ $labels.instance }} is frozen for a move, so its clients fail"
          action: /healthz names the tenant. Run `kimberlite tenants status TENANT`, then resume or cancel the move.
      - alert: KimberliteMoveIsUnfinished
        # The last value bridges restarts, which would otherwise start the day again.
        expr: last_over_time(kimberlite_frozen_tenants{state="released"}[30m]) > 0
        for: 1d
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} still stores a tenant that was released to another database a day ago"
          action: /healthz names the tenant. `kimberlite tenants status TENANT` shows the step that finishes the move.
      - alert: KimberliteLogIsAheadOfClock
        expr: kimberlite_log_ahead_seconds > 60
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The log of {{ $labels.instance }} is ahead of its clock, so new events get inexact times"
          action: Run `kimberlite clock`, and correct the clock if it is wrong.
      - alert: KimberliteClockJumped
        expr: kimberlite_clock_jumped == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The clock of {{ $labels.instance }} has jumped ahead, so it cannot commit writes"
          action: Correct the clock or, if it is right, run `kimberlite clock confirm DATE`.
      - alert: KimberliteExpiryFails
        expr: increase(kimberlite_expiry_failures_total[2h]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot expire events"
          action: The log names the tenant and the error. Expiry is retried hourly.
      - alert: KimberliteDataRepaired
        expr: increase(kimberlite_repairs_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} repaired damaged data"
          action: Check its disk, which may be failing.
      - alert: KimberliteCheckpointRejected
        expr: kimberlite_rejected_checkpoints > 0 unless on (instance, job) time() - process_start_time_seconds > 3600
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} ignored a checkpoint when it started"
          action: No data is lost, but the start took longer. The log names the file and the reason. Check the disk.
      - alert: KimberliteDiskAlmostFull
        expr: kimberlite_disk_free_bytes / kimberlite_disk_size_bytes < 0.1
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "Less than 10 % of the disk of {{ $labels.instance }} is free"
          action: Enlarge the disk. Once it is full, appends fail until there is free space.
      - alert: KimberliteDiskFullInAWeek
        expr: predict_linear(kimberlite_disk_free_bytes[1d], 7 * 86400) < 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a week"
          action: Enlarge the disk. Events are never deleted, so its use only grows.
      - alert: KimberliteCertificateExpires
        expr: kimberlite_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "A certificate or CA of {{ $labels.instance }} expires within two weeks"
          action: The log names the file. Replace the certificate.
      - alert: KimberliteCertificateExpiryImminent
        expr: kimberlite_certificate_file_expiry_timestamp_seconds{option=~".*certificate_file"} - time() < 86400
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.option }} of {{ $labels.instance }} has expired or expires within a day"
          action: Replace the certificate. New connections fail once it has expired.
      - alert: KimberliteReloadFailed
        # The counter covers earlier releases, which lack the gauge.
        expr: |
          kimberlite_reload_failing == 1 or (
            sum without (outcome) (increase(kimberlite_reloads_total{outcome="failed"}[10m])) > 0
            unless kimberlite_reload_failing
          )
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} did not reload its configuration"
          action: A revocation or rotation may not be in force, and a restart may fail. The log names the cause.
      - alert: KimberliteQuotaAlmostUsed
        expr: kimberlite_tenant_used_bytes / kimberlite_tenant_quota_bytes > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Tenant {{ $labels.tenant }} on {{ $labels.instance }} has used more than 90 % of its quota"
          action: Raise it with `kimberlite quotas set`, or expire events. Appends fail once it is used up.
      - alert: KimberliteLogLinesLost
        expr: increase(kimberlite_log_lines_lost_total[10m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot write its log"
          action: Check the program that reads its standard error, and that program's disk.
      - alert: KimberliteSlowDisk
        expr: histogram_quantile(0.99, rate(kimberlite_fdatasync_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} syncs slowly"
          action: Every append waits for the disk. Find out what else writes to it.
      - alert: KimberliteWrongTokens
        expr: rate(kimberlite_auth_failures_total[5m]) > 0.2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Clients send wrong tokens to {{ $labels.instance }}"
          action: The log names the addresses. A client has an outdated token, or someone is guessing.
      - alert: KimberliteRefusesConnections
        expr: increase(kimberlite_bound_reached_total{bound="limits.max_connections"}[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has reached its maximum number of connections"
          action: Raise limits.max_connections, or find the program that opens too many.
      - alert: KimberliteFilesRunOut
        expr: process_open_fds{job="kimberlite"} / process_max_fds > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has almost reached its limit of open files"
          action: Raise the service's limit (LimitNOFILE, ulimit -n).
      - record: instance:kimberlite_backup_is_recent
        # The maximum bridges restarts, after which a server knows of no backup until the next one.
        expr: time() - max_over_time(kimberlite_backup_timestamp_seconds[26h]) <= bool 26 * 3600
      - alert: KimberliteBackupIsOld
        # A backup through one member covers all members of that database, even if it is now down.
        # If a server has had several databases, as after the loss of its disk, only its current
        # report counts. Earlier releases do not report their database.
        expr: |
          kimberlite_backup_timestamp_seconds
          unless on (job, instance) (
            instance:kimberlite_backup_is_recent == 1 unless on (job, instance) kimberlite_database_info
          )
          unless on (job, instance) (
            kimberlite_database_info and on (log_id) time() - (
              max_over_time(kimberlite_database_info[26h])
              * on (job, instance) group_left max by (job, instance) (max_over_time(kimberlite_backup_timestamp_seconds[26h]))
              and on (job, instance) count by (job, instance) (
                count by (job, instance, log_id) (max_over_time(kimberlite_database_info[26h]))
              ) == 1
              or kimberlite_database_info * on (job, instance) group_left kimberlite_backup_timestamp_seconds
            ) <= 26 * 3600
          )
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The database of {{ $labels.instance }} has had no backup for more than a day"
          action: Check the job that runs `kimberlite backup`. With --follow, lower this limit to minutes.
      - alert: KimberliteHasNoMajority
        expr: kimberlite_cluster_has_leader == 0
        for: 15s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot reach a majority of its cluster"
          action: If all members say so, nothing can be written. Start the others, or repair the network.
      - alert: KimberliteMemberIsMissing
        expr: kimberlite_cluster_voters_reachable < kimberlite_cluster_voters
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot reach all members"
          action: Another failure may stop the cluster. `kimberlite cluster status` names the member.
      - alert: KimberliteHasTooFewCopies
        expr: kimberlite_cluster_voters < 3
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The cluster of {{ $labels.instance }} has fewer than three voters"
          action: It survives no failure. Add members with `kimberlite cluster add`.
      - alert: KimberliteMemberIsBehind
        expr: kimberlite_cluster_lag_seconds > 10
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is behind its leader"
          action: Unless it is joining, its disk or its network is slower than the others'.
      - alert: KimberliteElectsOften
        expr: increase(kimberlite_cluster_leaders_total[15m]) > 4
        labels: { severity: warning }
        annotations:
          summary: "The leader of {{ $labels.instance }} keeps changing"
          action: Look for slow syncs and lost packets, or raise cluster.election_timeout_ms.
      - alert: KimberliteMemberCannotLead
        expr: kimberlite_cluster_may_lead == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has an invalid certificate, a wrong clock, damaged data, or a disk that is full or stalls"
          action: Run `kimberlite cluster status`, which names the problem.
      - alert: KimberliteSecuritySettingsDiffer
        expr: kimberlite_cluster_differing_members > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} and another member differ in {{ $labels.setting }}"
          action: Run `kimberlite cluster status`, and correct the configuration of the member that differs.
      - alert: KimberliteMemberIsRecovering
        expr: kimberlite_cluster_recovering == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} may have lost acknowledged entries and restricts its votes"
          action: Start the members that it waits for. `kimberlite cluster status` names them.
      - alert: KimberliteMemberDiverged
        expr: kimberlite_cluster_diverged == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reports a member whose history contradicts the leader's"
          action: Keep that member's data directory, which may hold the only copy of some events. `kimberlite cluster status` names it.
