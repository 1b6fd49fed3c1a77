# Tests for alerts.yml. Each expectation lists all alerts that fire at that time.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: A target is down or vanishes
    interval: 1m
    input_series:
      - { series: 'up{instance="good",job="kimberlite"}', values: 1+0x90 }
      - { series: 'up{instance="bad",job="kimberlite"}', values: 0+0x90 }
      - { series: 'up{instance="gone",job="kimberlite"}', values: 1 1 stale }
      - { series: 'up{instance="unrelated",job="node"}', values: 0 0 0 0 stale }
    promql_expr_test:
      - expr: &firing count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="KimberliteDown",instance="bad"}', value: 1 }
      - expr: *firing
        eval_time: 60m
        exp_samples:
          - { labels: '{alertname="KimberliteDown",instance="bad"}', value: 1 }
          - { labels: '{alertname="KimberliteTargetVanished",instance="gone"}', value: 1 }

  - name: No target exists
    interval: 1m
    input_series:
      - { series: 'up{instance="unrelated",job="node"}', values: 1+0x90 }
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="KimberliteHasNoTargets"}', value: 1 }

  - name: Open files of other jobs are ignored
    interval: 1m
    input_series:
      - { series: 'up{instance="good",job="kimberlite"}', values: 1+0x90 }
      - { series: 'process_open_fds{instance="good",job="kimberlite"}', values: 80+0x90 }
      - { series: 'process_open_fds{instance="bad",job="kimberlite"}', values: 95+0x90 }
      - { series: 'process_max_fds{instance="good",job="kimberlite"}', values: 100+0x90 }
      - { series: 'process_max_fds{instance="bad",job="kimberlite"}', values: 100+0x90 }
      - { series: 'process_open_fds{instance="unrelated",job="node"}', values: 99+0x90 }
      - { series: 'process_max_fds{instance="unrelated",job="node"}', values: 100+0x90 }
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="KimberliteFilesRunOut",instance="bad"}', value: 1 }

  - name: A backup covers its own database only
    interval: 1m
    input_series:
      - { series: 'up{instance="good",job="kimberlite"}', values: 1+0x1700 }
      - { series: 'kimberlite_backup_timestamp_seconds{instance="retired"}', values: 90000+0x1500 stale }
      - { series: 'kimberlite_database_info{instance="retired",log_id="a"}', values: 1+0x1500 stale }
      - { series: 'kimberlite_backup_timestamp_seconds{instance="peer"}', values: 0+0x1700 }
      - { series: 'kimberlite_database_info{instance="peer",log_id="a"}', values: 1+0x1700 }
      - { series: 'kimberlite_backup_timestamp_seconds{instance="restarted"}', values: 90000+0x1500 0+0x200 }
      - { series: 'kimberlite_database_info{instance="restarted",log_id="b"}', values: 1+0x1700 }
      - { series: 'kimberlite_backup_timestamp_seconds{instance="bad"}', values: 0+0x1700 }
      - { series: 'kimberlite_database_info{instance="bad",log_id="c"}', values: 1+0x1700 }
      - { series: 'kimberlite_backup_timestamp_seconds{instance="older-release"}', values: 60+0x1700 }
      - { series: 'kimberlite_backup_timestamp_seconds{instance="older-and-good"}', values: 0+60x1700 }
      - { series: 'kimberlite_backup_timestamp_seconds{instance="emptied"}', values: 0+60x1500 0+0x200 }
      - { series: 'kimberlite_database_info{instance="emptied",log_id="d"}', values: 1+0x1500 stale }
      - { series: 'kimberlite_database_info{instance="emptied",log_id="e"}', values: _x1501 1+0x200 }
    promql_expr_test:
      - expr: *firing
        eval_time: 26h
        exp_samples: []
      - expr: *firing
        eval_time: 28h
        exp_samples:
          - { labels: '{alertname="KimberliteBackupIsOld",instance="bad"}', value: 1 }
          - { labels: '{alertname="KimberliteBackupIsOld",instance="older-release"}', value: 1 }
          - { labels: '{alertname="KimberliteBackupIsOld",instance="emptied"}', value: 1 }

  - name: Recovery fires after two minutes, divergence immediately
    interval: 1m
    input_series:
      - { series: 'up{instance="good",job="kimberlite"}', values: 1+0x90 }
      - { series: 'kimberlite_cluster_recovering{instance="good"}', values: 0+0x90 }
      - { series: 'kimberlite_cluster_recovering{instance="bad"}', values: 1+0x90 }
      - { series: 'kimberlite_cluster_diverged{instance="good"}', values: 0+0x90 }
      - { series: 'kimberlite_cluster_diverged{instance="bad"}', values: 1+0x90 }
    promql_expr_test:
      - expr: *firing
        eval_time: 0m
        exp_samples:
          - { labels: '{alertname="KimberliteMemberDiverged",instance="bad"}', value: 1 }
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="KimberliteMemberDiverged",instance="bad"}', value: 1 }
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="KimberliteMemberDiverged",instance="bad"}', value: 1 }
          - { labels: '{alertname="KimberliteMemberIsRecovering",instance="bad"}', value: 1 }

  - name: The damage alert resolves after a repair
    interval: 1m
    input_series:
      - { series: 'up{instance="good",job="kimberlite"}', values: 1+0x90 }
      - { series: 'kimberlite_corruption_total{instance="bad"}', values: 0 1+0x90 }
      - { series: 'kimberlite_damaged_places{instance="bad"}', values: 0 1+0x20 0+0x70 }
      - { series: 'kimberlite_repairs_total{instance="bad"}', values: 0+0x21 1+0x70 }
    promql_expr_test:
      - expr: *firing
        eval_time: 0m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="KimberliteDataDamaged",instance="bad"}', value: 1 }
      - expr: *firing
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="KimberliteDataRepaired",instance="bad"}', value: 1 }
      - expr: *firing
        eval_time: 90m
        exp_samples: []

  - name: A rejected checkpoint alerts for an hour after the start
    interval: 1m
    input_series:
      - { series: 'up{instance="good",job="kimberlite"}', values: 1+0x90 }
      - { series: 'kimberlite_rejected_checkpoints{instance="good"}', values: 0+0x90 }
      - { series: 'kimberlite_rejected_checkpoints{instance="bad"}', values: 1+0x90 }
      - { series: 'process_start_time_seconds{instance="good"}', values: 0+0x90 }
      - { series: 'process_start_time_seconds{instance="bad"}', values: 0+0x90 }
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="KimberliteCheckpointRejected",instance="bad"}', value: 1 }
      - expr: *firing
        eval_time: 70m
        exp_samples: []

  - name: Certificates
    interval: 1m
    input_series:
      - { series: 'up{instance="good",job="kimberlite"}', values: 1+0x90 }
      - { series: 'kimberlite_certificate_expiry_timestamp_seconds{instance="good"}', values: 1300000+0x90 }
      - { series: 'kimberlite_certificate_expiry_timestamp_seconds{instance="bad"}', values: 87000+0x90 }
      - { series: 'kimberlite_certificate_file_expiry_timestamp_seconds{instance="bad",option="tls.certificate_file"}', values: 87000+0x90 }
      - { series: 'kimberlite_certificate_file_expiry_timestamp_seconds{instance="ca",option="cluster.ca_file"}', values: 0+0x90 }
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="KimberliteCertificateExpires",instance="bad"}', value: 1 }
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="KimberliteCertificateExpires",instance="bad"}', value: 1 }
          - { labels: '{alertname="KimberliteCertificateExpiryImminent",instance="bad"}', value: 1 }

  - name: Disks
    interval: 1m
    input_series:
      - { series: 'up{instance="good",job="kimberlite"}', values: 1+0x90 }
      - { series: 'kimberlite_disk_free_bytes{instance="good"}', values: 500+0x90 }
      - { series: 'kimberlite_disk_free_bytes{instance="bad"}', values: 99-1x90 }
      - { series: 'kimberlite_disk_size_bytes{instance="good"}', values: 1000+0x90 }
      - { series: 'kimberlite_disk_size_bytes{instance="bad"}', values: 1000+0x90 }
      - { series: 'kimberlite_fdatasync_duration_seconds_bucket{instance="good",le="0.1"}', values: 0+60x90 }
      - { series: 'kimberlite_fdatasync_duration_seconds_bucket{instance="bad",le="0.1"}', values: 0+0x90 }
      - { series: 'kimberlite_fdatasync_duration_seconds_bucket{instance="good",le="1"}', values: 0+60x90 }
      - { series: 'kimberlite_fdatasync_duration_seconds_bucket{instance="bad",le="1"}', values: 0+60x90 }
      - { series: 'kimberlite_fdatasync_duration_seconds_bucket{instance="good",le="+Inf"}', values: 0+60x90 }
      - { series: 'kimberlite_fdatasync_duration_seconds_bucket{instance="bad",le="+Inf"}', values: 0+60x90 }
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - { labels: '{alertname="KimberliteDiskAlmostFull",instance="bad"}', value: 1 }
          - { labels: '{alertname="KimberliteDiskFullInAWeek",instance="bad"}', value: 1 }
          - { labels: '{alertname="KimberliteSlowDisk",instance="bad"}', value: 1 }

  - name: Server failures
    interval: 1m
    input_series:
      - { series: 'up{instance="good",job="kimberlite"}', values: 1+0x90 }
      - { series: 'kimberlite_healthy{instance="good"}', values: 1+0x90 }
      - { series: 'kimberlite_healthy{instance="bad"}', values: 0+0x90 }
      - { series: 'kimberlite_reloads_total{instance="good",outcome="failed"}', values: 1+0x90 }
      - { series: 'kimberlite_reloads_total{instance="bad",outcome="failed"}', values: 0+1x90 }
      - { series: 'kimberlite_log_lines_lost_total{instance="good"}', values: 1+0x90 }
      - { series: 'kimberlite_log_lines_lost_total{instance="bad"}', values: 0+1x90 }
      - { series: 'kimberlite_auth_failures_total{instance="good"}', values: 0+6x90 }
      - { series: 'kimberlite_auth_failures_total{instance="bad"}', values: 0+30x90 }
      - { series: 'kimberlite_bound_reached_total{instance="good",bound="limits.max_connections"}', values: 1+0x90 }
      - { series: 'kimberlite_bound_reached_total{instance="bad",bound="limits.max_connections"}', values: 0+1x90 }
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="KimberliteUnhealthy",instance="bad"}', value: 1 }
          - { labels: '{alertname="KimberliteReloadFailed",instance="bad"}', value: 1 }
          - { labels: '{alertname="KimberliteLogLinesLost",instance="bad"}', value: 1 }
          - { labels: '{alertname="KimberliteWrongTokens",instance="bad"}', value: 1 }
          - { labels: '{alertname="KimberliteRefusesConnections",instance="bad"}', value: 1 }

  - name: Cluster failures
    interval: 1m
    input_series:
      - { series: 'up{instance="good",job="kimberlite"}', values: 1+0x90 }
      - { series: 'kimberlite_cluster_has_leader{instance="good"}', values: 1+0x90 }
      - { series: 'kimberlite_cluster_has_leader{instance="bad"}', values: 0+0x90 }
      - { series: 'kimberlite_cluster_voters{instance="good"}', values: 3+0x90 }
      - { series: 'kimberlite_cluster_voters{instance="bad"}', values: 2+0x90 }
      - { series: 'kimberlite_cluster_voters_reachable{instance="good"}', values: 3+0x90 }
      - { series: 'kimberlite_cluster_voters_reachable{instance="bad"}', values: 1+0x90 }
      - { series: 'kimberlite_cluster_lag_seconds{instance="good"}', values: 1+0x90 }
      - { series: 'kimberlite_cluster_lag_seconds{instance="bad"}', values: 20+0x90 }
      - { series: 'kimberlite_cluster_leaders_total{instance="good"}', values: 9+0x90 }
      - { series: 'kimberlite_cluster_leaders_total{instance="bad"}', values: 0+1x90 }
      - { series: 'kimberlite_cluster_may_lead{instance="good"}', values: 1+0x90 }
      - { series: 'kimberlite_cluster_may_lead{instance="bad"}', values: 0+0x90 }
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="KimberliteHasNoMajority",instance="bad"}', value: 1 }
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - { labels: '{alertname="KimberliteHasNoMajority",instance="bad"}', value: 1 }
          - { labels: '{alertname="KimberliteMemberIsMissing",instance="bad"}', value: 1 }
          - { labels: '{alertname="KimberliteHasTooFewCopies",instance="bad"}', value: 1 }
          - { labels: '{alertname="KimberliteMemberIsBehind",instance="bad"}', value: 1 }
          - { labels: '{alertname="KimberliteElectsOften",instance="bad"}', value: 1 }
          - { labels: '{alertname="KimberliteMemberCannotLead",instance="bad"}', value: 1 }

  - name: Clocks are wrong, and security settings differ
    interval: 1m
    input_series:
      - { series: 'up{instance="good",job="kimberlite"}', values: 1+0x30 }
      - { series: 'kimberlite_log_ahead_seconds{instance="good"}', values: 1+0x30 }
      - { series: 'kimberlite_log_ahead_seconds{instance="bad"}', values: 7200-60x30 }
      - { series: 'kimberlite_clock_jumped{instance="good"}', values: 0+0x30 }
      - { series: 'kimberlite_clock_jumped{instance="bad"}', values: 1+0x30 }
      - { series: 'kimberlite_cluster_differing_members{instance="good",setting="token"}', values: 1+0x10 0+0x20 }
      - { series: 'kimberlite_cluster_differing_members{instance="bad",setting="encryption"}', values: 1+0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="KimberliteLogIsAheadOfClock",instance="bad"}', value: 1 }
          - { labels: '{alertname="KimberliteClockJumped",instance="bad"}', value: 1 }
          - { labels: '{alertname="KimberliteSecuritySettingsDiffer",instance="bad"}', value: 1 }

  - name: A background task keeps failing
    interval: 1m
    input_series:
      - { series: 'up{instance="good",job="kimberlite"}', values: 1+0x90 }
      - { series: 'kimberlite_maintenance_failing{instance="good",task="compression"}', values: 1+0x30 0+0x60 }
      - { series: 'kimberlite_maintenance_failing{instance="bad",task="compression"}', values: 1+0x90 }
    promql_expr_test:
      - expr: *firing
        eval_time: 25m
        exp_samples: []
      - expr: *firing
        eval_time: 70m
        exp_samples:
          - { labels: '{alertname="KimberliteMaintenanceIsFailing",instance="bad"}', value: 1 }

  - name: Removal does not make progress
    interval: 1m
    input_series:
      - { series: 'up{instance="good",job="kimberlite"}', values: 1+0x90 }
      - { series: 'kimberlite_compaction_overdue{instance="good"}', values: 0+0x90 }
      - { series: 'kimberlite_compaction_overdue{instance="bad"}', values: 0 1+0x90 }
      - { series: 'kimberlite_expiry_suspended_tenants{instance="good"}', values: 0+0x90 }
      - { series: 'kimberlite_expiry_suspended_tenants{instance="bad"}', values: 0 1+0x90 }
      - { series: 'kimberlite_removal_stalled_tenants{instance="good"}', values: 0+0x90 }
      - { series: 'kimberlite_removal_stalled_tenants{instance="bad"}', values: 0 1+0x90 }
      - { series: 'kimberlite_expiry_failures_total{instance="good"}', values: 0+0x90 }
      - { series: 'kimberlite_expiry_failures_total{instance="bad"}', values: 0 1+0x90 }
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="KimberliteCompactionIsOverdue",instance="bad"}', value: 1 }
          - { labels: '{alertname="KimberliteExpiryIsSuspended",instance="bad"}', value: 1 }
          - { labels: '{alertname="KimberliteExpiryFails",instance="bad"}', value: 1 }
          - { labels: '{alertname="KimberliteRemovalIsDisabled",instance="bad"}', value: 1 }

  - name: A freeze fires after minutes, and a release after a day, even with a restart
    interval: 1m
    input_series:
      - { series: 'up{instance="good",job="kimberlite"}', values: 1+0x1500 }
      - { series: 'kimberlite_frozen_tenants{instance="good",state="frozen"}', values: 1 1 0+0x1500 }
      - { series: 'kimberlite_frozen_tenants{instance="good",state="released"}', values: 0 0 1+0x120 0+0x1400 }
      - { series: 'kimberlite_frozen_tenants{instance="bad",state="frozen"}', values: 1+0x9 0+0x1500 }
      - { series: 'kimberlite_frozen_tenants{instance="bad",state="released"}', values: 0+0x9 1+0x600 stale _ 1+0x860 0+0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="KimberliteTenantIsFrozen",instance="bad"}', value: 1 }
      - expr: *firing
        eval_time: 24h
        exp_samples: []
      - expr: *firing
        eval_time: 24h15m
        exp_samples:
          - { labels: '{alertname="KimberliteMoveIsUnfinished",instance="bad"}', value: 1 }
      - expr: *firing
        eval_time: 24h40m
        exp_samples: []

  - name: A failed reload fires until one succeeds
    interval: 1m
    input_series:
      - { series: 'up{instance="good",job="kimberlite"}', values: 1+0x90 }
      - { series: 'kimberlite_reload_failing{instance="good"}', values: 0+0x90 }
      - { series: 'kimberlite_reload_failing{instance="bad"}', values: 0 1+0x60 0+0x28 }
      - { series: 'kimberlite_reloads_total{instance="bad",outcome="failed"}', values: 0 1+0x59 2+0x29 }
    promql_expr_test:
      - expr: *firing
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="KimberliteReloadFailed",instance="bad"}', value: 1 }
      - expr: *firing
        eval_time: 63m
        exp_samples: []

  - name: A tenant approaches its quota, which is then raised
    interval: 1m
    input_series:
      - { series: 'up{instance="good",job="kimberlite"}', values: 1+0x30 }
      - { series: 'kimberlite_tenant_quota_bytes{instance="bad",tenant="1"}', values: 100+0x30 }
      - { series: 'kimberlite_tenant_used_bytes{instance="bad",tenant="1"}', values: 90+0x30 }
      - { series: 'kimberlite_tenant_quota_bytes{instance="bad",tenant="2"}', values: 100+0x20 200+0x9 }
      - { series: 'kimberlite_tenant_used_bytes{instance="bad",tenant="2"}', values: 91+0x30 }
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="KimberliteQuotaAlmostUsed",instance="bad"}', value: 1 }
      - expr: *firing
        eval_time: 22m
        exp_samples: []
