# Alert rules for Prometheus 2.42 or later. Each cluster of Catga is one job. See docs/operate/monitor.md.
groups:
  - name: catga
    rules:
      # Nodes that are down or starting report no health warnings.
      - alert: CatgaNodeDown
        expr: up == 0 and on (job) (catga_applied_offset or last_over_time(catga_has_leader[7d]))
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not answer. Start it, or remove the member."
      - alert: CatgaClusterAbsent
        expr: max by (job) (last_over_time(catga_has_leader[7d])) unless on (job) catga_has_leader
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "No node of {{ $labels.job }} reports metrics. Check that the nodes run, and that Prometheus finds and may read them."
      - alert: CatgaNoLeader
        expr: max by (job) (catga_has_leader) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "No node of {{ $labels.job }} leads, so commands fail. Start the members that are down."
      - alert: CatgaNodeWithoutLeader
        expr: catga_has_leader == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is starting, or knows no leader. Its /health names the members that it cannot reach."
      # A rollout of five members needs up to five elections. A new member begins at term 0, so the highest term counts.
      - alert: CatgaFrequentElections
        expr: max by (job) (catga_term) - min_over_time((max by (job) (catga_term > 0))[30m:1m]) > 6
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} has had more than 6 elections in 30 minutes, and each repeats the running jobs. Look for crashes, CPU limits, slow disks and packet loss."
      # Early alerts: the health warning `disk-space-low` leaves little time.
      - alert: CatgaDiskLow
        expr: catga_disk_free_bytes < 1024 * 1024 * 1024
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has less than 1 GiB for its data. On a full disk it rejects commands."
      - alert: CatgaDiskFillsUp
        expr: predict_linear(catga_disk_free_bytes[6h], 24 * 3600) < 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full within a day."
      # No health warning covers the commands that a program sends outside its routes.
      - alert: CatgaCommandsFail
        expr: sum by (job, message) (rate(catga_commands_total{outcome="failed"}[5m])) / sum by (job, message) (rate(catga_commands_total[5m])) > 0.05
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "More than 5 % of {{ $labels.message }} end in a fault. The log has the reasons."
      # A node without operator routes has no health warning `requests-failing`.
      - alert: CatgaServerErrors
        expr: sum by (job, http_route) (rate(http_server_request_duration_seconds_count{http_response_status_code=~"5.."}[5m])) / sum by (job, http_route) (rate(http_server_request_duration_seconds_count[5m])) > 0.05
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "More than 5 % of the requests to {{ $labels.http_route }} get a server error."
      # The health warning `backups-failing` covers only the backups that a node makes by itself.
      - alert: CatgaBackupFailed
        expr: increase(catga_backups_failed_total[1h]) > 0
        labels:
          severity: warning
        annotations:
          summary: "A backup on {{ $labels.instance }} has failed. The log has the reason."
      # The time is 0 until the first backup, and advances while a cluster is idle. Keep the limit above BACKUP_EVERY.
      - alert: CatgaBackupOld
        expr: time() - max by (job) (catga_backup_current_timestamp_seconds) > 15 * 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A restore of {{ $labels.job }} would lose more than 15 minutes, or it has no backup. `catga status` says why."
      # Without a schedule, the metric of the rule above does not exist.
      - alert: CatgaNoBackupSchedule
        expr: max by (job) (catga_disk_free_bytes) unless on (job) catga_backup_current_timestamp_seconds
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "No node of {{ $labels.job }} has a schedule of backups. Set BACKUP_DIR and BACKUP_EVERY."
      # Advice. What needs an operator is a health warning, so that the dashboard and `catga status` show it too.
      - alert: CatgaNodeBehind
        expr: max by (job) (catga_applied_offset offset 1m) - on (job) group_right () catga_applied_offset > 0
        for: 5m
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.instance }} applies transactions more than a minute after the other nodes."
      - alert: CatgaCommandsSlow
        expr: histogram_quantile(0.99, sum by (le, job, message) (rate(catga_command_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels:
          severity: info
        annotations:
          summary: "One in a hundred of {{ $labels.message }} takes more than 1 s. The slow command lines of the log have the stages."
      - alert: CatgaProjectionBehind
        expr: min_over_time(catga_projection_behind[5m]) > 10000
        labels:
          severity: info
        annotations:
          summary: "The projection {{ $labels.name }} on {{ $labels.instance }} stays more than 10,000 transactions behind."
      - alert: CatgaSubscriberBehind
        expr: min_over_time(catga_subscriber_behind[15m]) > 10000
        labels:
          severity: info
        annotations:
          summary: "The subscriber {{ $labels.name }} stays more than 10,000 transactions behind."
      - alert: CatgaLogLinesLost
        expr: increase(catga_log_lines_lost_total[10m]) > 0
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.instance }} drops log lines. Its standard error is full, closed or not read."
      - alert: CatgaSpansLost
        expr: rate(catga_spans_lost_total[5m]) > 0
        for: 15m
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.instance }} drops spans. The collector is down or too slow."
      # Generated from crates/runtime/src/base/findings/table.rs, up to the end.
      - alert: CatgaNotReady
        expr: catga_findings{code=~"draining|journal-stopped|journal-unavailable|node-behind|node-superseded|release-outdated"} > 0
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has the health warning {{ $labels.code }}. `catga status` says where and why."
      - alert: CatgaNeedsOperator
        expr: max without (instance, pod) (catga_findings{code=~"disk-space-low|journal-degraded|member-unreachable|projection-stopped|requests-failing|sagas-paused|sagas-stuck|subscriber-paused|table-stopped"}) > 0
        keep_firing_for: 5m
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has the health warning {{ $labels.code }}. `catga status` says where and why."
      - alert: CatgaNeedsOperator
        expr: max without (instance, pod) (catga_findings{code=~"backups-failing|backups-unusable|breaker-open|calls-waiting|certificate-expiring|certificate-refused|checkpoint-failing|clock-differs|credentials-unreadable|cursor-unwritten|dead-letters|delivery-failing|downtime-not-counted|event-schema-held|forgetting-overdue|handler-missing|https-files-refused|import-mismatch|import-restarted|import-restored|import-several-journals|jobs-held|lease-time-long|memory-low|nearly-full|rehearsal-failed|restored-jobs-held|saga-missing|schedule-overdue|schedule-rejected|schedules-unknown|sends-dead|sends-failing|sent-saga-failed|steps-failing|subscriber-without-owner|table-dead-letters|table-slow|traces-off|view-incomplete|work-failing|work-not-started|work-paused|work-stalled"}) > 0
        keep_firing_for: 5m
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} has the health warning {{ $labels.code }}. `catga status` says where and why."
      - alert: CatgaNotice
        expr: max without (instance, pod) (catga_findings{code=~"module-degraded|spans-dropped|view-refolding"}) > 0
        keep_firing_for: 5m
        for: 3m
        labels:
          severity: info
        annotations:
          summary: "{{ $labels.job }} has the health warning {{ $labels.code }}. `catga status` says where and why."
      - alert: CatgaNeedsProgrammer
        expr: max without (instance, pod) (catga_findings{code=~"check-panicked|cookie-lost|projection-large|sagas-large|schedule-skipped|table-writes-outside|view-unproven"}) > 0
        keep_firing_for: 5m
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} has the health warning {{ $labels.code }}. `catga status` says where and why."
      - alert: CatgaOtherFinding
        expr: max without (instance, pod) (catga_findings{code!~"draining|journal-stopped|journal-unavailable|node-behind|node-superseded|release-outdated|disk-space-low|journal-degraded|member-unreachable|projection-stopped|requests-failing|sagas-paused|sagas-stuck|subscriber-paused|table-stopped|backups-failing|backups-unusable|breaker-open|calls-waiting|certificate-expiring|certificate-refused|checkpoint-failing|clock-differs|credentials-unreadable|cursor-unwritten|dead-letters|delivery-failing|downtime-not-counted|event-schema-held|forgetting-overdue|handler-missing|https-files-refused|import-mismatch|import-restarted|import-restored|import-several-journals|jobs-held|lease-time-long|memory-low|nearly-full|rehearsal-failed|restored-jobs-held|saga-missing|schedule-overdue|schedule-rejected|schedules-unknown|sends-dead|sends-failing|sent-saga-failed|steps-failing|subscriber-without-owner|table-dead-letters|table-slow|traces-off|view-incomplete|work-failing|work-not-started|work-paused|work-stalled|module-degraded|spans-dropped|view-refolding|check-panicked|cookie-lost|projection-large|sagas-large|schedule-skipped|table-writes-outside|view-unproven"}) > 0
        keep_firing_for: 5m
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} has the health warning {{ $labels.code }}. `catga status` says where and why."
