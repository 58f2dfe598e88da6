"""The Kafka module of Testcontainers starts an image in both of its modes, and a group reads a record from it.

usage: containers.py IMAGE:TAG
"""

import sys

from confluent_kafka import Consumer, Producer
from testcontainers.community.kafka import KafkaContainer

TIMEOUT = 120


def round_trip(bootstrap: str) -> None:
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    producer.produce("orders", b"first")
    assert producer.flush(TIMEOUT) == 0
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "readers", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    record = consumer.poll(TIMEOUT)
    assert record is not None and (record.error(), record.value()) == (None, b"first"), record
    [committed] = consumer.commit(record, asynchronous=False)
    assert (committed.error, committed.offset) == (None, 1), committed
    consumer.close()


def main(image: str) -> None:
    for container in (KafkaContainer(image), KafkaContainer(image).with_kraft()):
        try:
            round_trip(container.start(TIMEOUT).get_bootstrap_server())
        finally:
            container.stop()
    print("ok")


if __name__ == "__main__":
    main(sys.argv[1])
