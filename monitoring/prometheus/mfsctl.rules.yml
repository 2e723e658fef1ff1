# Alert rules for the metrics of `mfsctl exporter`, or of `mfsctl status --format prometheus` in the textfile collector.
# Check: promtool check rules mfsctl.rules.yml. `mfsctl status` shows what each alert means and what to do.
groups:
  - name: mfsctl
    rules:
      # Monitoring itself has stopped.
      - alert: MfsctlNotSeen
        expr: absent(mfs_cluster_healthy)
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: No metrics of any MooseFS cluster
          description: Neither the exporter nor the textfile collector delivers mfs_cluster_healthy. Check the exporter's unit.
      # absent() does not fire while another cluster still reports the metric.
      - alert: MfsctlClusterNotSeen
        expr: (max by (cluster) (max_over_time(mfs_cluster_healthy[1w])) unless max by (cluster) (mfs_cluster_healthy)) and on () count(mfs_cluster_healthy)
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: No metrics of {{ $labels.cluster }}, which was monitored in the last 7 days
          description: Check its exporter's unit. If the cluster was removed, silence this alert for a week.
      # Each cluster's file name must end in mfs.prom. The node exporter serves a stale file
      # indefinitely.
      - alert: MfsctlFileOld
        expr: time() - node_textfile_mtime_seconds{file=~".*mfs.prom"} > 600
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the metrics of MooseFS are {{ $value | humanizeDuration }} old"
          description: mfsctl-textfile.service no longer writes its file, so all values are old. See its log.
      - alert: MfsctlFiguresOld
        expr: mfs_exporter_snapshot_age_seconds > 3 * mfs_exporter_interval_seconds + 120
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The metrics of {{ $labels.cluster }} are {{ $value | humanizeDuration }} old
          description: The exporter no longer collects data, so all values are old. See its log, and restart it.

      # Metrics collected during a failover are served for a minute or longer, which must not raise an alert.
      - alert: MooseFSMasterDown
        expr: mfs_master_up == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The MooseFS master of {{ $labels.cluster }} does not answer
          description: Clients hang, unless the exporter reaches no node because its own network is down. mfsctl ha status shows what is missing; mfsctl logs masters --since 15m shows why.
      - alert: MooseFSTwoPrimaries
        # Count per exporter, because a second one may still show the previous active master.
        # Connected DRBD refuses a second Primary, so two connected Primaries only mean that one was
        # sampled before a switchover and the other after it.
        expr: max by (cluster) (sum without (node) (mfs_drbd_primary)) > 1 and on (cluster) min by (cluster) (mfs_drbd_connected) == 0
        labels: {severity: critical}
        annotations:
          summary: Both masters of {{ $labels.cluster }} are DRBD Primary
          description: Each change makes their metadata differ more. mfsctl status names the commands that stop one of them. Do not restart anything.
      - alert: MooseFSAddressHeldTwice
        expr: max by (cluster) (sum without (node) (mfs_vip_present)) > 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Both masters of {{ $labels.cluster }} hold the virtual IP
      - alert: MooseFSReplicationLost
        expr: min by (cluster) (mfs_drbd_connected) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The masters of {{ $labels.cluster }} do not replicate
          description: If the active master fails now, the changes since then are lost. Run mfsctl ha status and mfsctl logs masters --unit drbd.
      - alert: MooseFSReplicationStandAlone
        expr: mfs_drbd_standalone == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: DRBD on {{ $labels.node }} is StandAlone and no longer tries to connect
          description: Somebody disconnected it, the peer refused it, or there is a split brain. First run mfsctl split-brain show.
      - alert: MooseFSStandbyCannotTakeOver
        expr: min by (cluster) (mfs_drbd_disk_up_to_date) == 0 or min by (cluster) (mfs_takeover_agent_healthy) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A master of {{ $labels.cluster }} could not take over
          description: Its copy is not up to date, or its agent reports a fault. Run mfsctl ha status.
      - alert: MooseFSTakeoverHeld
        expr: mfs_takeover_hold_seconds > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Automatic failover on {{ $labels.node }} has been paused for more than an hour
          description: If the active master fails now, nobody takes over. Run mfsctl ha resume when the work is done.
      - alert: MooseFSMetadataVolumeLow
        expr: mfs_volume_free_bytes / mfs_volume_size_bytes < 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The metadata volume on {{ $labels.node }} has {{ $value | humanizePercentage }} free
          description: mfsctl grow makes it larger while the cluster runs.
      # Older metadata appears after an outage, so the range must reach back to before the outage.
      - alert: MooseFSMetadataWentBack
        expr: resets(mfs_metadata_version[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: The metadata of {{ $labels.cluster }} went back to an older version
          description: A master serves older metadata than an hour ago. After mfsctl restore-meta that can be right. Otherwise stop writing. mfsctl restore-meta --list shows all copies.

      - alert: MooseFSChunksMissing
        expr: mfs_chunks_missing > 0 and on (cluster) mfs_chunk_counters_settled == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} chunks of {{ $labels.cluster }} have no replica"
          description: Files cannot be read. Bring missing chunkservers back. Do not repair or delete files before that.
      - alert: MooseFSChunksEndangered
        expr: mfs_chunks_endangered > 0 and on (cluster) mfs_chunk_counters_settled == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} chunks of {{ $labels.cluster }} have only one replica left"
      - alert: MooseFSChunkserverAway
        expr: mfs_chunkserver_connected == 0 and on (cluster, node, id) mfs_chunkserver_maintenance == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Chunkserver {{ $labels.node }} is not connected
      # Catches repeated disconnections that are each too short for the alerts above.
      - alert: MooseFSConnectionFlaps
        expr: changes(mfs_chunkserver_connected[1h]) > 4 or changes(mfs_drbd_connected[1h]) > 4
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.cluster }} loses its connection again and again"
          description: A daemon that ends and is restarted, or the network. mfsctl logs {{ $labels.node }} --since 1h shows which.
      - alert: MooseFSMaintenanceForgotten
        expr: mfs_chunkserver_maintenance == 1
        for: 24h
        labels: {severity: warning}
        annotations:
          summary: Chunkserver {{ $labels.node }} has been in maintenance for a day
          description: Its chunks are not replicated. Run mfsctl maintenance show.
      - alert: MooseFSDiskBad
        expr: mfs_disk_ok == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }}: {{ $labels.path }} has errors"
      - alert: MooseFSSpaceLow
        expr: mfs_space_available_bytes / mfs_space_total_bytes < 0.1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} has {{ $value | humanizePercentage }} of its space left"
      - alert: MooseFSMetaloggerAway
        expr: mfs_metalogger_connected == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Metalogger {{ $labels.node }} is not connected
      - alert: MooseFSMountAway
        expr: mfs_mount_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }}: {{ $labels.path }} is not mounted or does not answer"
      - alert: MooseFSClockOff
        expr: abs(mfs_node_clock_skew_seconds) > 2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The clock of {{ $labels.node }} is wrong by {{ $value | humanizeDuration }}
      - alert: MooseFSNodeNotReached
        expr: mfs_node_reachable == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.cluster }} cannot be reached over ssh"
      # Covers all findings without a rule of their own. An exporter compares the cluster with the
      # inventory that it read at startup.
      - alert: MooseFSCritical
        expr: mfs_finding{severity="critical"} > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.subject }}: {{ $labels.rule }}"
          description: mfsctl status shows what was measured, what is wanted, and the fix. If it shows nothing, restart the exporter; the inventory or mfsctl has changed.
      - alert: MooseFSNotHealthy
        expr: mfs_cluster_healthy == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} is not healthy"
          description: mfsctl status shows what was measured, what is wanted, and the fix. If it shows nothing, restart the exporter; the inventory or mfsctl has changed.
