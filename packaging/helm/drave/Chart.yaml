apiVersion: v2
name: drave
description: A Kafka-compatible cluster of three voters and any number of further brokers
type: application
version: 0.9.0
appVersion: 0.9.0
kubeVersion: ">=1.28.0-0"
