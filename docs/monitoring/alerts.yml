# These rules read the job "drave". The target labels namespace and drave_cluster tell its clusters apart.
groups:
  - name: drave
    rules:
      - alert: NodeDown
        expr: up{job="drave"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} is not responding"
      # Prometheus remembers a vanished cluster for a day. After that, only the absence of all clusters counts.
      - alert: ClusterMissing
        expr: (group by (job, namespace, drave_cluster) (last_over_time(up{job="drave",drave_cluster!=""}[1d])) unless on (job, namespace, drave_cluster) up{job="drave"}) or on () absent(up{job="drave"})
        for: 5m
        annotations:
          summary: "Prometheus has no targets for {{ or $labels.drave_cluster $labels.job }}, so no other alert can fire: check the nodes and the scrape configuration"
      # A controller that has lost its majority still counts itself as active, but reports a problem with the quorum.
      - alert: NoActiveController
        expr: sum by (job, namespace, drave_cluster) ((kafka_controller_kafkacontroller_activecontrollercount{job="drave"} unless on (job, namespace, drave_cluster, instance) drave_problems{job="drave",kind="quorum",severity="error"} > 0) or 0 * kafka_controller_kafkacontroller_activecontrollercount{job="drave"}) != 1
        for: 1m
        annotations:
          summary: "The cluster has no active controller: start nodes until a majority of the voters is running"
      - alert: PartitionsOffline
        expr: sum by (job, namespace, drave_cluster) (kafka_controller_kafkacontroller_offlinepartitionscount{job="drave"}) > 0
        for: 1m
        annotations:
          summary: "{{ $value }} partitions are offline (no leader): start the nodes that host their replicas"
      - alert: WritesRefused
        expr: sum by (job, namespace, drave_cluster) (kafka_server_replicamanager_underminisrpartitioncount{job="drave"}) > 0
        for: 1m
        annotations:
          summary: "{{ $value }} partitions have fewer in-sync replicas than min.insync.replicas and reject writes with acks=all"
      - alert: PartitionsUnderReplicated
        expr: sum by (job, namespace, drave_cluster) (kafka_server_replicamanager_underreplicatedpartitions{job="drave"}) > 0
        for: 10m
        annotations:
          summary: "{{ $value }} partitions are under-replicated"
      - alert: UncleanElection
        expr: sum by (job, namespace, drave_cluster) (increase(kafka_controller_controllerstats_uncleanleaderelections_total{job="drave"}[10m])) > 0
        annotations:
          summary: "Unclean leader election: the new leader may be missing acknowledged records"
      - alert: LogDirectoryOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount{job="drave"} > 0
        annotations:
          summary: "{{ $value }} log directories on {{ $labels.instance }} have failed and are offline"
      - alert: DiskFillsUp
        expr: drave_log_directory_free_bytes{job="drave"} - drave_log_directory_min_free_bytes{job="drave"} < 0.1 * drave_log_directory_size_bytes{job="drave"}
        for: 5m
        annotations:
          summary: "{{ $labels.logDirectory }} on {{ $labels.instance }} is nearly full: `drave disk` shows what to delete"
      - alert: DiskFull
        expr: drave_log_directory_free_bytes{job="drave"} < drave_log_directory_min_free_bytes{job="drave"}
        annotations:
          summary: "{{ $labels.instance }} is rejecting Produce requests because {{ $labels.logDirectory }} is full: `drave disk` shows what to delete"
      - alert: DiskHangs
        expr: drave_log_directory_unresponsive_seconds{job="drave"} > 10
        annotations:
          summary: "The disk holding {{ $labels.logDirectory }} on {{ $labels.instance }} is not responding"
      - alert: DiskSaturated
        expr: avg_over_time(drave_log_directory_saturated{job="drave"}[10m]) > 0.5
        for: 5m
        annotations:
          summary: "The disk holding {{ $labels.logDirectory }} on {{ $labels.instance }} limits throughput: `drave status` shows its bandwidth"
      - alert: DiskSuspect
        expr: increase(drave_damage_findings_total{job="drave"}[1h]) > 0 or on (job, namespace, drave_cluster, instance) drave_problems{job="drave",kind="damage",severity="warning"} > 0
        annotations:
          summary: "{{ $labels.instance }} has found damaged files, or its scrubber is behind: check its log and its disks"
      - alert: ReplicaDamaged
        expr: drave_damaged_replicas{job="drave"} > 0
        for: 5m
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are damaged and not repaired: `drave status` shows the offsets and the remedy"
      - alert: GroupFallsBehind
        expr: max by (job, namespace, drave_cluster, consumergroup, topic) (drave_consumergroup_lag_seconds{job="drave"}) > 600
        for: 10m
        annotations:
          summary: "Consumer lag of {{ $labels.consumergroup }} on {{ $labels.topic }} is {{ $value | humanizeDuration }}"
      - alert: QueueFull
        expr: drave_queue_full{job="drave"} > 0
        for: 5m
        annotations:
          summary: "Queue {{ $labels.topic }} is full and rejects writes until {{ $labels.group }} has processed more records"
      - alert: MirrorStopped
        expr: sum by (job, namespace, drave_cluster, mirror) (drave_mirror_stopped_partitions{job="drave"}) > 0
        for: 5m
        annotations:
          summary: "{{ $value }} partitions are not being copied: `drave mirror show {{ $labels.mirror }}` gives the reasons"
      - alert: MirrorFallsBehind
        expr: max by (job, namespace, drave_cluster, mirror) (drave_mirror_lag_seconds{job="drave"}) > 300
        for: 10m
        annotations:
          summary: "Mirror {{ $labels.mirror }} is {{ $value | humanizeDuration }} behind: a failover would lose these records"
      # Raise the threshold if drave.backup.interval.ms is above 20 minutes, or 0.
      - alert: BackupOverdue
        expr: time() - max by (job, namespace, drave_cluster) (drave_backup_last_complete_timestamp_seconds{job="drave"}) > 3600
        for: 10m
        annotations:
          summary: "The last complete backup is {{ $value | humanizeDuration }} old: `drave backup create` takes one or gives the reason"
      - alert: FileDescriptorsLow
        expr: process_open_fds{job="drave"} / process_max_fds{job="drave"} > 0.8
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} is using {{ $value | humanizePercentage }} of its file descriptors: raise the open file limit"
      - alert: ProblemReported
        expr: max by (job, namespace, drave_cluster, kind) (drave_problems{job="drave",severity="error"}) > 0
        for: 10m
        annotations:
          summary: "Record delivery is blocked or data is at risk ({{ $labels.kind }}): `drave status` shows the cause and the remedy"
      - alert: RecordsLost
        expr: drave_problems{job="drave",kind="data_loss"} > 0
        annotations:
          summary: "{{ $labels.instance }} has truncated acknowledged records: `drave status` shows their offsets"
