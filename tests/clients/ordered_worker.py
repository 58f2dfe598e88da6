"""A member of an ordered share group. The value of a job is `KEY SEQUENCE KIND`.

It appends `NAME POLL KEY SEQUENCE OUTCOME` to the file HISTORY for each delivery, and `NAME POLL unconfirmed` if the
acknowledgements of that poll fail. Each line is one write, so several workers can share the file.

usage: ordered_worker.py BOOTSTRAP TOPIC GROUP HISTORY NAME
"""

import itertools
import sys
import time
from collections.abc import Callable

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer

JOB_SECONDS = 0.005


def outcome(kind: str, delivery_count: int | None) -> str:
    if kind == "malformed":
        return "REJECT"
    return "RELEASE" if kind == "hopeless" or (kind == "flaky" and delivery_count == 1) else "ACCEPT"


def work(consumer: ShareConsumer, note: Callable[[str], None]) -> bool:
    """Processes one poll. Returns whether its acknowledgements are confirmed."""
    for record in consumer.poll(1.0):
        if record.error():
            print(record.error(), flush=True)
            continue
        key, sequence, kind = record.value().decode().split()
        result = outcome(kind, record.delivery_count())
        note(f"{key} {sequence} {result}")
        time.sleep(JOB_SECONDS)
        consumer.acknowledge(record, getattr(AcknowledgeType, result))
    return not any(consumer.commit_sync().values())


def main(bootstrap: str, topic: str, group: str, path: str, name: str) -> None:
    consumer = ShareConsumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": group,
            "share.acknowledgement.mode": "explicit",
            "max.poll.records": 5,
            "reconnect.backoff.max.ms": 200,
        }
    )
    consumer.subscribe([topic])
    with open(path, "ab", buffering=0) as history:
        for poll in itertools.count():

            def note(text: str, poll: int = poll) -> None:
                history.write(f"{name} {poll} {text}\n".encode())

            try:
                if work(consumer, note):
                    continue
            except KafkaException as error:
                print(error, flush=True)
            note("unconfirmed")


main(*sys.argv[1:])
