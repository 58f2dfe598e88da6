# Clients bootstrap from drave:9092 and then discover each node's address.
apiVersion: v1
kind: Service
metadata:
  name: drave
spec:
  selector: {app: drave}
  ports: [{name: kafka, port: 9092}]
---
# Headless service: publishes a DNS name for each pod, ready or not, so that the nodes find each other after a full shutdown.
apiVersion: v1
kind: Service
metadata:
  name: drave-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: drave}
  ports: [{name: kafka, port: 9092}, {name: controller, port: 9093}]
