groups:
  - name: drave
    rules:
      - alert: NodeDown
        expr: up{job="drave"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} is not responding"
      - alert: NoActiveController
        expr: sum(kafka_controller_kafkacontroller_activecontrollercount) != 1
        for: 1m
        annotations:
          summary: "The cluster has no active controller: start nodes until a majority of the voters is running"
      - alert: PartitionsOffline
        expr: sum(kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 1m
        annotations:
          summary: "{{ $value }} partitions are offline (no leader): start the nodes that host their replicas"
      - alert: WritesRefused
        expr: sum(kafka_server_replicamanager_underminisrpartitioncount) > 0
        for: 1m
        annotations:
          summary: "{{ $value }} partitions have fewer in-sync replicas than min.insync.replicas and reject writes with acks=all"
      - alert: PartitionsUnderReplicated
        expr: sum(kafka_server_replicamanager_underreplicatedpartitions) > 0
        for: 10m
        annotations:
          summary: "{{ $value }} partitions are under-replicated"
      - alert: UncleanElection
        expr: sum(increase(kafka_controller_controllerstats_uncleanleaderelections_total[10m])) > 0
        annotations:
          summary: "Unclean leader election: the new leader may be missing acknowledged records"
      - alert: LogDirectoryOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        annotations:
          summary: "{{ $value }} log directories on {{ $labels.instance }} have failed and are offline"
      - alert: DiskFillsUp
        expr: drave_log_directory_free_bytes - drave_log_directory_min_free_bytes < 0.1 * drave_log_directory_size_bytes
        for: 5m
        annotations:
          summary: "{{ $labels.logDirectory }} on {{ $labels.instance }} is nearly full: `drave disk` shows what to delete"
      - alert: DiskFull
        expr: drave_log_directory_free_bytes < drave_log_directory_min_free_bytes
        annotations:
          summary: "{{ $labels.instance }} is rejecting Produce requests because {{ $labels.logDirectory }} is full: `drave disk` shows what to delete"
      - alert: DiskHangs
        expr: drave_log_directory_unresponsive_seconds > 10
        annotations:
          summary: "The disk holding {{ $labels.logDirectory }} on {{ $labels.instance }} is not responding"
      - alert: DiskSaturated
        expr: avg_over_time(drave_log_directory_saturated[10m]) > 0.5
        for: 5m
        annotations:
          summary: "The disk holding {{ $labels.logDirectory }} on {{ $labels.instance }} limits throughput: `drave status` shows its bandwidth"
      - alert: DiskSuspect
        expr: increase(drave_damage_findings_total[1h]) > 0 or on (instance) drave_problems{kind="damage",severity="warning"} > 0
        annotations:
          summary: "{{ $labels.instance }} has found damaged files, or its scrubber is behind: check its log and its disks"
      - alert: ReplicaDamaged
        expr: drave_damaged_replicas > 0
        for: 5m
        annotations:
          summary: "{{ $value }} replicas on {{ $labels.instance }} are damaged and not repaired: `drave status` shows the offsets and the remedy"
      - alert: GroupFallsBehind
        expr: max by (consumergroup, topic) (drave_consumergroup_lag_seconds) > 600
        for: 10m
        annotations:
          summary: "Consumer lag of {{ $labels.consumergroup }} on {{ $labels.topic }} is {{ $value | humanizeDuration }}"
      - alert: QueueFull
        expr: drave_queue_full > 0
        for: 5m
        annotations:
          summary: "Queue {{ $labels.topic }} is full and rejects writes until {{ $labels.group }} has processed more records"
      - alert: MirrorStopped
        expr: sum by (mirror) (drave_mirror_stopped_partitions) > 0
        for: 5m
        annotations:
          summary: "{{ $value }} partitions are not being copied: `drave mirror show {{ $labels.mirror }}` gives the reasons"
      - alert: MirrorFallsBehind
        expr: max by (mirror) (drave_mirror_lag_seconds) > 300
        for: 10m
        annotations:
          summary: "Mirror {{ $labels.mirror }} is {{ $value | humanizeDuration }} behind: a failover would lose these records"
      # Raise the threshold if drave.backup.interval.ms is above 20 minutes, or 0.
      - alert: BackupOverdue
        expr: time() - max(drave_backup_last_complete_timestamp_seconds) > 3600
        for: 10m
        annotations:
          summary: "The last complete backup is {{ $value | humanizeDuration }} old: `drave backup create` takes one or gives the reason"
      - alert: FileDescriptorsLow
        expr: process_open_fds{job="drave"} / process_max_fds{job="drave"} > 0.8
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} is using {{ $value | humanizePercentage }} of its file descriptors: raise the open file limit"
      - alert: ProblemReported
        expr: max by (kind) (drave_problems{severity="error"}) > 0
        for: 10m
        annotations:
          summary: "Record delivery is blocked or data is at risk ({{ $labels.kind }}): `drave status` shows the cause and the remedy"
      - alert: RecordsLost
        expr: drave_problems{kind="data_loss"} > 0
        annotations:
          summary: "{{ $labels.instance }} has truncated acknowledged records: `drave status` shows their offsets"
