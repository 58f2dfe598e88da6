# Unit tests of the alerting rules. Each lists all alerts that fire, so it also shows that no other does.
rule_files: [../../docs/monitoring/alerts.yml]
tests:
  - name: healthy clusters beside an unhealthy Kafka
    interval: 1m
    input_series:
      - {series: 'up{job="drave",drave_cluster="a"}', values: 1x20}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="drave",drave_cluster="a"}', values: 1x20}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="drave",drave_cluster="b"}', values: 1x20}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="drave",namespace="c"}', values: 1x20}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="drave",namespace="d"}', values: 1x20}
      - {series: 'up{job="kafka"}', values: 0x20}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="kafka"}', values: 0x20}
      - {series: 'kafka_controller_kafkacontroller_offlinepartitionscount{job="kafka"}', values: 1x20}
      - {series: 'kafka_server_replicamanager_underminisrpartitioncount{job="kafka"}', values: 1x20}
      - {series: 'kafka_server_replicamanager_underreplicatedpartitions{job="kafka"}', values: 1x20}
      - {series: 'kafka_controller_controllerstats_uncleanleaderelections_total{job="kafka"}', values: 0+1x20}
      - {series: 'kafka_log_logmanager_offlinelogdirectorycount{job="kafka"}', values: 1x20}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 20m, exp_samples: []}

  - name: neither Kafka nor another cluster hides a failure
    interval: 1m
    input_series:
      - {series: 'up{job="drave",drave_cluster="production"}', values: 1x90}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="drave",drave_cluster="production"}', values: 0x90}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="kafka"}', values: 1x90}
      - {series: 'drave_backup_last_complete_timestamp_seconds{job="drave",drave_cluster="production"}', values: 0x90}
      - {series: 'drave_backup_last_complete_timestamp_seconds{job="drave",drave_cluster="staging"}', values: 0+60x90}
    promql_expr_test:
      - expr: &firing count by (alertname, drave_cluster) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - {labels: '{alertname="NoActiveController",drave_cluster="production"}', value: 1}
          - {labels: '{alertname="BackupOverdue",drave_cluster="production"}', value: 1}

  - name: the active controller has lost its majority
    interval: 1m
    input_series:
      - {series: 'up{job="drave",drave_cluster="a",instance="1"}', values: 1x5}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="drave",drave_cluster="a",instance="1"}', values: 1x5}
      - {series: 'drave_problems{job="drave",drave_cluster="a",instance="1",kind="quorum",severity="error"}', values: 1x5}
      # Here only another node is cut off.
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="drave",drave_cluster="b",instance="1"}', values: 1x5}
      - {series: 'drave_problems{job="drave",drave_cluster="b",instance="1",kind="quorum",severity="error"}', values: 0x5}
      - {series: 'drave_problems{job="drave",drave_cluster="b",instance="2",kind="quorum",severity="error"}', values: 1x5}
    promql_expr_test:
      - {expr: *firing, eval_time: 5m, exp_samples: [{labels: '{alertname="NoActiveController",drave_cluster="a"}', value: 1}]}

  - name: a single cluster needs no label
    interval: 1m
    input_series:
      - {series: 'up{job="drave",instance="1"}', values: 0x10}
      - {series: 'kafka_controller_kafkacontroller_offlinepartitionscount{job="drave",instance="2"}', values: 1x10}
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="NodeDown"}', value: 1}
          - {labels: '{alertname="PartitionsOffline"}', value: 1}

  - name: one cluster vanishes, and then the other
    interval: 1m
    input_series:
      - {series: 'up{job="drave",drave_cluster="a"}', values: 1x9 stale}
      - {series: 'up{job="drave",drave_cluster="b"}', values: 1x29 stale}
      - {series: 'up{job="kafka"}', values: 1x1500}
    promql_expr_test:
      - {expr: *firing, eval_time: 14m, exp_samples: []}
      - expr: *firing
        eval_time: 40m
        exp_samples:
          - {labels: '{alertname="ClusterMissing",drave_cluster="a"}', value: 1}
          - {labels: '{alertname="ClusterMissing",drave_cluster="b"}', value: 1}
      - expr: *firing
        eval_time: 25h
        exp_samples: [{labels: '{alertname="ClusterMissing"}', value: 1}]
    alert_rule_test:
      - alertname: ClusterMissing
        eval_time: 20m
        exp_alerts:
          - exp_labels: {job: drave, drave_cluster: a}
            exp_annotations:
              summary: "Prometheus has no targets for a, so no other alert can fire: check the nodes and the scrape configuration"

  - name: the only targets have another job name
    interval: 1m
    input_series:
      - {series: 'up{job="kafka"}', values: 1x10}
    promql_expr_test:
      - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="ClusterMissing"}', value: 1}]}

  - name: a cluster that gains its label or new addresses has not vanished
    interval: 1m
    input_series:
      - {series: 'up{job="drave",instance="1"}', values: 1x9 stale}
      - {series: 'up{job="drave",instance="1",drave_cluster="a"}', values: _x10 1x9 stale}
      - {series: 'up{job="drave",instance="2",drave_cluster="a"}', values: _x20 1x20}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 40m, exp_samples: []}
