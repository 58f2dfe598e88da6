# Recording rules that expose Drave's metrics under the names that kminion and Redpanda dashboards expect.
groups:
  - name: kminion
    rules:
      - record: kminion_kafka_consumer_group_topic_lag
        expr: label_replace(label_replace(kafka_consumergroup_lag_sum, "group_id", "$1", "consumergroup", "(.*)"), "topic_name", "$1", "topic", "(.*)")
      - record: kminion_kafka_topic_high_water_mark_sum
        expr: sum by (topic_name) (label_replace(kafka_topic_partition_current_offset, "topic_name", "$1", "topic", "(.*)"))
  - name: redpanda
    rules:
      - record: redpanda_kafka_consumer_group_lag_sum
        expr: sum by (redpanda_group) (label_replace(kafka_consumergroup_lag_sum, "redpanda_group", "$1", "consumergroup", "(.*)"))
      - record: redpanda_kafka_consumer_group_lag_max
        expr: max by (redpanda_group) (label_replace(kafka_consumergroup_lag, "redpanda_group", "$1", "consumergroup", "(.*)"))
      - record: redpanda_kafka_max_offset
        expr: label_replace(label_replace(kafka_topic_partition_current_offset, "redpanda_topic", "$1", "topic", "(.*)"), "redpanda_partition", "$1", "partition", "(.*)")
      - record: redpanda_kafka_request_bytes_total
        labels: {redpanda_request: produce}
        expr: label_replace(kafka_server_brokertopicmetrics_bytesin_total{topic!=""}, "redpanda_topic", "$1", "topic", "(.*)")
      - record: redpanda_kafka_request_bytes_total
        labels: {redpanda_request: consume}
        expr: label_replace(kafka_server_brokertopicmetrics_bytesout_total{topic!=""}, "redpanda_topic", "$1", "topic", "(.*)")
      - record: redpanda_kafka_request_latency_seconds_bucket
        labels: {redpanda_request: produce}
        expr: drave_request_seconds_bucket{request="Produce", stage="total"}
      - record: redpanda_kafka_request_latency_seconds_bucket
        labels: {redpanda_request: consume}
        expr: drave_request_seconds_bucket{request="Fetch", stage="total"}
      - record: redpanda_cluster_unavailable_partitions
        expr: sum(kafka_controller_kafkacontroller_offlinepartitionscount)
