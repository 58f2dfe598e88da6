# Recording rules that expose Drave's metrics under the names that kminion and Redpanda dashboards expect.
groups:
  - name: kminion
    rules:
      - record: kminion_kafka_consumer_group_topic_lag
        expr: label_replace(label_replace(kafka_consumergroup_lag_sum{job="drave"}, "group_id", "$1", "consumergroup", "(.*)"), "topic_name", "$1", "topic", "(.*)")
      - record: kminion_kafka_topic_high_water_mark_sum
        expr: sum by (job, namespace, drave_cluster, topic_name) (label_replace(kafka_topic_partition_current_offset{job="drave"}, "topic_name", "$1", "topic", "(.*)"))
  - name: redpanda
    rules:
      - record: redpanda_kafka_consumer_group_lag_sum
        expr: sum by (job, namespace, drave_cluster, redpanda_group) (label_replace(kafka_consumergroup_lag_sum{job="drave"}, "redpanda_group", "$1", "consumergroup", "(.*)"))
      - record: redpanda_kafka_consumer_group_lag_max
        expr: max by (job, namespace, drave_cluster, redpanda_group) (label_replace(kafka_consumergroup_lag{job="drave"}, "redpanda_group", "$1", "consumergroup", "(.*)"))
      - record: redpanda_kafka_max_offset
        expr: label_replace(label_replace(kafka_topic_partition_current_offset{job="drave"}, "redpanda_topic", "$1", "topic", "(.*)"), "redpanda_partition", "$1", "partition", "(.*)")
      - record: redpanda_kafka_request_bytes_total
        labels: {redpanda_request: produce}
        expr: label_replace(kafka_server_brokertopicmetrics_bytesin_total{job="drave",topic!=""}, "redpanda_topic", "$1", "topic", "(.*)")
      - record: redpanda_kafka_request_bytes_total
        labels: {redpanda_request: consume}
        expr: label_replace(kafka_server_brokertopicmetrics_bytesout_total{job="drave",topic!=""}, "redpanda_topic", "$1", "topic", "(.*)")
      - record: redpanda_kafka_request_latency_seconds_bucket
        labels: {redpanda_request: produce}
        expr: drave_request_seconds_bucket{job="drave",request="Produce",stage="total"}
      - record: redpanda_kafka_request_latency_seconds_bucket
        labels: {redpanda_request: consume}
        expr: drave_request_seconds_bucket{job="drave",request="Fetch",stage="total"}
      - record: redpanda_cluster_unavailable_partitions
        expr: sum by (job, namespace, drave_cluster) (kafka_controller_kafkacontroller_offlinepartitionscount{job="drave"})
