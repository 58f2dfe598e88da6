groups:
  - name: drave
    rules:
      - alert: NodeDown
        expr: up{job="drave"} == 0
        for: 1m
        annotations:
          summary: "{{ $labels.instance }} does not respond"
      - alert: NoActiveController
        expr: sum(kafka_controller_kafkacontroller_activecontrollercount) != 1
        for: 1m
        annotations:
          summary: "The cluster has no active controller: start nodes until a majority of the voters runs"
      - alert: PartitionsOffline
        expr: sum(kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 1m
        annotations:
          summary: "{{ $value }} partitions have no leader: start the nodes that have their replicas"
      - alert: WritesRefused
        expr: sum(kafka_server_replicamanager_underminisrpartitioncount) > 0
        for: 1m
        annotations:
          summary: "{{ $value }} partitions have fewer than min.insync.replicas in sync, and refuse records with acks=all"
      - alert: PartitionsUnderReplicated
        expr: sum(kafka_server_replicamanager_underreplicatedpartitions) > 0
        for: 10m
        annotations:
          summary: "{{ $value }} partitions have replicas that are not in sync"
      - alert: UncleanElection
        expr: sum(increase(kafka_controller_controllerstats_uncleanleaderelections_total[10m])) > 0
        annotations:
          summary: "A leader was elected that may lack acknowledged records"
      - alert: LogDirectoryOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        annotations:
          summary: "{{ $value }} log directories of {{ $labels.instance }} have failed"
      - alert: DiskFillsUp
        expr: drave_log_directory_free_bytes - drave_log_directory_min_free_bytes < 0.1 * drave_log_directory_size_bytes
        for: 5m
        annotations:
          summary: "{{ $labels.logDirectory }} of {{ $labels.instance }} is nearly full: `drave disk` shows what to delete"
      - alert: DiskFull
        expr: drave_log_directory_free_bytes < drave_log_directory_min_free_bytes
        annotations:
          summary: "{{ $labels.instance }} refuses records, because {{ $labels.logDirectory }} is full: `drave disk` shows what to delete"
      - alert: DiskHangs
        expr: drave_log_directory_unresponsive_seconds > 10
        annotations:
          summary: "The disk of {{ $labels.logDirectory }} of {{ $labels.instance }} does not respond"
      - alert: GroupFallsBehind
        expr: max by (consumergroup, topic) (drave_consumergroup_lag_seconds) > 600
        for: 10m
        annotations:
          summary: "{{ $labels.consumergroup }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}"
      - alert: QueueFull
        expr: drave_queue_full > 0
        for: 5m
        annotations:
          summary: "{{ $labels.topic }} refuses records until {{ $labels.group }} has finished some"
      - alert: FileDescriptorsLow
        expr: process_open_fds{job="drave"} / process_max_fds{job="drave"} > 0.8
        for: 5m
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors: raise its limit"
      - alert: ProblemReported
        expr: max by (kind) (drave_problems{severity="error"}) > 0
        for: 10m
        annotations:
          summary: "Records do not flow or are at risk ({{ $labels.kind }}): `drave status` has the cause and the remedy"
      - alert: RecordsLost
        expr: drave_problems{kind="data_loss"} > 0
        annotations:
          summary: "{{ $labels.instance }} has truncated acknowledged records: `drave status` has their offsets"
