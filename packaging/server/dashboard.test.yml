# Tests for the top row of dashboard.json. `cargo xtask test alerts` generates dashboard.yml from the
# panels' queries, thresholds and mappings. It records each panel's value as panel{title,color}.
# A panel without a value is orange, with the value 1.
rule_files: [alerts.yml, dashboard.yml]
evaluation_interval: 10m
tests:
  - name: Three of four servers die, or leave the job, and then the last one dies
    interval: 10m
    input_series:
      - { series: 'up{instance="a",job="kimberlite"}', values: 1+0x5 0+0x5 }
      - { series: 'up{instance="b",job="kimberlite"}', values: 1 1 0+0x9 }
      - { series: 'up{instance="c",job="kimberlite"}', values: 1 1 0+0x9 }
      - { series: 'up{instance="d",job="kimberlite"}', values: 1 1 stale }
      - { series: 'up{instance="unrelated",job="node"}', values: 0+0x11 }
      - { series: 'kimberlite_healthy{instance="a",job="kimberlite"}', values: 1+0x5 stale }
      - { series: 'kimberlite_healthy{instance="b",job="kimberlite"}', values: 1 1 stale }
      - { series: 'kimberlite_healthy{instance="c",job="kimberlite"}', values: 1 1 stale }
      - { series: 'kimberlite_healthy{instance="d",job="kimberlite"}', values: 1 1 stale }
      - { series: 'kimberlite_reload_failing{instance="a",job="kimberlite"}', values: 0+0x5 stale }
      - { series: 'kimberlite_damaged_places{instance="a",job="kimberlite"}', values: 0 0 0 2 2 2 stale }
      - { series: 'kimberlite_maintenance_failing{instance="a",job="kimberlite",task="expiry"}', values: 0+0x5 stale }
      - { series: 'kimberlite_removal_stalled_tenants{instance="a",job="kimberlite"}', values: 0+0x5 stale }
      - { series: 'kimberlite_expiry_suspended_tenants{instance="a",job="kimberlite"}', values: 0+0x5 stale }
      - { series: 'kimberlite_frozen_tenants{instance="a",job="kimberlite",state="frozen"}', values: 0+0x5 stale }
      - { series: 'kimberlite_database_info{instance="a",job="kimberlite",log_id="a"}', values: 1+0x5 stale }
      - { series: 'kimberlite_database_info{instance="b",job="kimberlite",log_id="b"}', values: 1 1 stale }
      - { series: 'kimberlite_database_info{instance="c",job="kimberlite",log_id="b"}', values: 1 1 stale }
      - { series: 'kimberlite_database_info{instance="d",job="kimberlite",log_id="b"}', values: 1 1 stale }
      - { series: 'kimberlite_backup_timestamp_seconds{instance="c",job="kimberlite"}', values: 0 0 stale }
      - { series: 'kimberlite_backup_timestamp_seconds{instance="d",job="kimberlite"}', values: 0 0 stale }
      - { series: 'kimberlite_backup_timestamp_seconds{instance="a",job="kimberlite"}', values: 0+600x5 stale }
      - { series: 'kimberlite_backup_timestamp_seconds{instance="b",job="kimberlite"}', values: 0 600 stale }
      - { series: 'kimberlite_certificate_expiry_timestamp_seconds{instance="a",job="kimberlite"}', values: 9000000+0x5 stale }
      - { series: 'kimberlite_certificate_expiry_timestamp_seconds{instance="b",job="kimberlite"}', values: 1210600 1210600 stale }
    promql_expr_test:
      - expr: count by (color) (panel)
        eval_time: 10m
        exp_samples:
          - { labels: '{color="green"}', value: 8 }
      - expr: sum by (title, color) (panel)
        eval_time: 40m
        exp_samples:
          - { labels: '{color="red",title="Unavailable servers"}', value: 3 }
          - { labels: '{color="orange",title="Failed reloads"}', value: 1 }
          - { labels: '{color="red",title="Damaged ranges"}', value: 2 }
          - { labels: '{color="orange",title="Failing background tasks"}', value: 1 }
          - { labels: '{color="orange",title="Servers that cannot expire"}', value: 1 }
          - { labels: '{color="orange",title="Servers with frozen tenants"}', value: 1 }
          - { labels: '{color="green",title="Age of the oldest backup"}', value: 1800 }
          - { labels: '{color="red",title="Next certificate expiry"}', value: 1208200 }
      - expr: &firing count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="KimberliteDown",instance="b"}', value: 1 }
          - { labels: '{alertname="KimberliteDown",instance="c"}', value: 1 }
          - { labels: '{alertname="KimberliteTargetVanished",instance="d"}', value: 1 }
          - { labels: '{alertname="KimberliteDataDamaged",instance="a"}', value: 1 }
      - expr: &red sum by (title) (panel{color="red"})
        eval_time: 80m
        exp_samples:
          - { labels: '{title="Unavailable servers"}', value: 4 }
          - { labels: '{title="Next certificate expiry"}', value: 1205800 }

  - name: Nothing is green without servers
    interval: 10m
    input_series:
      - { series: 'up{instance="unrelated",job="node"}', values: 1 1 }
    promql_expr_test:
      - expr: count by (color) (panel)
        eval_time: 10m
        exp_samples:
          - { labels: '{color="orange"}', value: 7 }
          - { labels: '{color="text"}', value: 1 }

  - name: Servers that respond report their faults
    interval: 10m
    input_series:
      - { series: 'up{instance="a",job="kimberlite"}', values: 1 1 }
      - { series: 'up{instance="b",job="kimberlite"}', values: 1 1 }
      - { series: 'up{instance="c",job="kimberlite"}', values: 1 1 }
      - { series: 'kimberlite_healthy{instance="a",job="kimberlite"}', values: 0 0 }
      - { series: 'kimberlite_healthy{instance="b",job="kimberlite"}', values: 1 1 }
      - { series: 'kimberlite_healthy{instance="c",job="kimberlite"}', values: 1 1 }
      - { series: 'kimberlite_cluster_has_leader{instance="b",job="kimberlite"}', values: 0 0 }
      - { series: 'kimberlite_cluster_has_leader{instance="c",job="kimberlite"}', values: 1 1 }
      - { series: 'kimberlite_reload_failing{instance="a",job="kimberlite"}', values: 1 1 }
      - { series: 'kimberlite_maintenance_failing{instance="a",job="kimberlite",task="expiry"}', values: 1 1 }
      - { series: 'kimberlite_removal_stalled_tenants{instance="a",job="kimberlite"}', values: 5 5 }
      - { series: 'kimberlite_expiry_suspended_tenants{instance="a",job="kimberlite"}', values: 0 0 }
      - { series: 'kimberlite_removal_stalled_tenants{instance="b",job="kimberlite"}', values: 0 0 }
      - { series: 'kimberlite_expiry_suspended_tenants{instance="b",job="kimberlite"}', values: 1 1 }
      - { series: 'kimberlite_frozen_tenants{instance="a",job="kimberlite",state="frozen"}', values: 2 2 }
      - { series: 'kimberlite_frozen_tenants{instance="b",job="kimberlite",state="released"}', values: 1 1 }
    promql_expr_test:
      - expr: *red
        eval_time: 10m
        exp_samples:
          - { labels: '{title="Unavailable servers"}', value: 2 }
          - { labels: '{title="Failed reloads"}', value: 1 }
          - { labels: '{title="Failing background tasks"}', value: 1 }
          - { labels: '{title="Servers that cannot expire"}', value: 2 }
          - { labels: '{title="Servers with frozen tenants"}', value: 1 }

  # Time starts at 0 in these tests, so "never" becomes too old only after 26 hours.
  - name: A backup through one member covers its cluster across a restart, but not another database
    interval: 10m
    input_series:
      - { series: 'up{instance="a",job="kimberlite"}', values: 1+0x190 }
      - { series: 'kimberlite_database_info{instance="a",job="kimberlite",log_id="cluster"}', values: 1+0x190 }
      - { series: 'kimberlite_database_info{instance="b",job="kimberlite",log_id="cluster"}', values: 1+0x190 }
      - { series: 'kimberlite_backup_timestamp_seconds{instance="a",job="kimberlite"}', values: 0+600x160 0+0x30 }
      - { series: 'kimberlite_backup_timestamp_seconds{instance="b",job="kimberlite"}', values: 0+0x190 }
      - { series: 'kimberlite_database_info{instance="new",job="kimberlite",log_id="new"}', values: _x170 1+0x20 }
      - { series: 'kimberlite_backup_timestamp_seconds{instance="new",job="kimberlite"}', values: _x170 0+0x20 }
    promql_expr_test:
      - expr: &backup sum by (color) (panel{title="Age of the oldest backup"})
        eval_time: 28h
        exp_samples:
          - { labels: '{color="green"}', value: 4800 }
      - expr: *firing
        eval_time: 28h
        exp_samples: []
      - expr: *backup
        eval_time: 30h
        exp_samples:
          - { labels: '{color="red"}', value: 108000 }
      - expr: *firing
        eval_time: 30h
        exp_samples:
          - { labels: '{alertname="KimberliteBackupIsOld",instance="new"}', value: 1 }

  - name: A server that restarts with another database has no backup until it gets one
    interval: 10m
    input_series:
      - { series: 'up{instance="a",job="kimberlite"}', values: 1+0x190 }
      - { series: 'kimberlite_database_info{instance="a",job="kimberlite",log_id="lost"}', values: 1+0x160 stale }
      - { series: 'kimberlite_database_info{instance="a",job="kimberlite",log_id="empty"}', values: _x161 1+0x30 }
      - { series: 'kimberlite_backup_timestamp_seconds{instance="a",job="kimberlite"}', values: 0+600x160 0+0x10 103000+0x20 }
    promql_expr_test:
      - expr: *backup
        eval_time: 28h
        exp_samples:
          - { labels: '{color="red"}', value: 100800 }
      - expr: *firing
        eval_time: 28h
        exp_samples:
          - { labels: '{alertname="KimberliteBackupIsOld",instance="a"}', value: 1 }
      - expr: *backup
        eval_time: 30h
        exp_samples:
          - { labels: '{color="green"}', value: 5000 }

  - name: An earlier release without a backup counts, although it does not report its database
    interval: 10m
    input_series:
      - { series: 'kimberlite_database_info{instance="a",job="kimberlite",log_id="a"}', values: 1+0x170 }
      - { series: 'kimberlite_backup_timestamp_seconds{instance="a",job="kimberlite"}', values: 0+600x170 }
      - { series: 'kimberlite_backup_timestamp_seconds{instance="old",job="kimberlite"}', values: 0+0x170 }
    promql_expr_test:
      - expr: *backup
        eval_time: 28h
        exp_samples:
          - { labels: '{color="red"}', value: 100800 }

  - name: The backups of a server that has been down for a day are unknown
    interval: 10m
    input_series:
      - { series: 'up{instance="dead",job="kimberlite"}', values: 1 0+0x170 }
      - { series: 'kimberlite_database_info{instance="dead",job="kimberlite",log_id="dead"}', values: 1 stale }
      - { series: 'kimberlite_backup_timestamp_seconds{instance="dead",job="kimberlite"}', values: 0 stale }
      - { series: 'kimberlite_database_info{instance="a",job="kimberlite",log_id="a"}', values: 1+0x170 }
      - { series: 'kimberlite_backup_timestamp_seconds{instance="a",job="kimberlite"}', values: 0+600x170 }
    promql_expr_test:
      - expr: *backup
        eval_time: 28h
        exp_samples:
          - { labels: '{color="orange"}', value: 1 }
