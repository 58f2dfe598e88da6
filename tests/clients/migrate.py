"""Clients that move from one cluster to another. They run until SIGTERM.

usage: migrate.py BOOTSTRAP produce TOPIC FIRST    writes the numbers from FIRST on, and prints the first one that is left
       migrate.py BOOTSTRAP consume TOPIC GROUP    prints each number that it reads, and commits
"""

import signal
import sys
import time

import confluent_kafka
from limits import TIMEOUT

PARTITIONS = 3
# Seconds between records. The mirror moves the offsets of groups every few seconds, so that this decides on the number of duplicates.
INTERVAL = 0.005

stopped = []
signal.signal(signal.SIGTERM, lambda *_: stopped.append(True))


def produce(bootstrap, topic, first):
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "linger.ms": 5})
    failed = []
    number = int(first)
    while not stopped:
        # The key chooses the partition, on both clusters the same one.
        producer.produce(
            topic,
            str(number),
            str(number % PARTITIONS),
            on_delivery=lambda error, _: error and failed.append(error),
        )
        producer.poll(0)
        number += 1
        time.sleep(INTERVAL)
    left = producer.flush(TIMEOUT)
    if failed or left:
        sys.exit(f"{left} records were not sent, {len(failed)} failed: {failed[:1]}")
    print(number)


def consume(bootstrap, topic, group):
    consumer = confluent_kafka.Consumer(
        {"bootstrap.servers": bootstrap, "group.id": group, "auto.offset.reset": "earliest"}
    )
    consumer.subscribe([topic])
    while not stopped:
        record = consumer.poll(0.1)
        if record is not None and record.error() is None:
            print(record.value().decode(), flush=True)
    # Commits the positions.
    consumer.close()


if __name__ == "__main__":
    bootstrap, action, *rest = sys.argv[1:]
    {"produce": produce, "consume": consume}[action](bootstrap, *rest)
