"""Grows three nodes with skewed topics to five and drains them again, beside a producer. Needs confluent-kafka.

Prints the producer's latency in each phase, and checks that every record is there exactly once.
"""

import argparse
import pathlib
import signal
import struct
import tempfile
import threading
import time
from collections.abc import Callable
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from failover_nodes import NODES, PORT, TIMEOUT, Cluster, Loopback, run, until

NEW_NODES = (4, 5)
# The share of each partition in the stored and in the produced records.
WEIGHTS = {"large": [16, 8, 8, 4, 2, 2], "medium": [4, 2, 2, 1, 1, 1], "single": [6], "small": [1] * 3}
TURNS = [
    (topic, index) for topic, weights in WEIGHTS.items() for index, weight in enumerate(weights) for _ in range(weight)
]
RECORD = bytes(1000)
RECORDS_PER_SECOND = 1000
SETTINGS = {"enable.idempotence": True, "log_level": 0}


class GrowingCluster(Cluster):
    def properties(self, node: int) -> pathlib.Path:
        path = super().properties(node)
        role = "" if node in NODES else f"process.roles=broker\nlisteners=PLAINTEXT://localhost:{PORT + node}\n"
        path.write_text(f"{path.read_text()}{role}drave.balancer.enable=true\ndrave.http.listeners=\n")
        return path

    def command(self, words: str) -> str:
        return run(*self.program, *words.split(), "--bootstrap", self.bootstrap)

    def await_moves(self) -> None:
        """Returns with the last move, so that no idle time dilutes the latencies."""
        until("the balancer starts", lambda: self.command("balancer status").startswith("moving"))
        while self.command("balancer status").startswith("moving"):
            time.sleep(1)

    def grow(self) -> None:
        for node in NEW_NODES:
            self.start(node)
        self.command("ready --nodes 5 --wait 1m")
        self.await_moves()

    def shrink(self) -> None:
        self.command("partition balance --without 4 --without 5 --yes")
        self.end(NEW_NODES, signal.SIGTERM)
        for node in NEW_NODES:
            self.command(f"node remove {node}")


class Load:
    """Numbered records with acks=all, and the client's defaults otherwise."""

    def __init__(self, bootstrap: str, linger_ms: int) -> None:
        self.producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": linger_ms, **SETTINGS})
        self.sent = 0
        self.latencies: list[float] = []
        self.stop = threading.Event()

    def send(self, value: bytes) -> None:
        topic, partition = TURNS[self.sent * 7 % len(TURNS)]
        self.producer.produce(topic, value, struct.pack(">q", self.sent), partition, on_delivery=self.delivered)
        self.sent += 1

    def delivered(self, error: Any, record: Any) -> None:
        self.latencies.append(float("inf") if error else record.latency() * 1000)

    def fill(self, megabytes: int) -> None:
        for _ in range(megabytes):
            for _ in range(50):
                self.send(RECORD * 20)
            self.producer.flush()

    def produce(self) -> None:
        due = time.monotonic()
        while not self.stop.is_set():
            self.send(RECORD)
            self.producer.poll(0)
            due += 1 / RECORDS_PER_SECOND
            time.sleep(max(0, due - time.monotonic()))
        self.producer.flush()

    def measure(self, name: str, phase: Callable[[], None]) -> None:
        first, begun = len(self.latencies), time.monotonic()
        phase()
        times = sorted(self.latencies[first:])
        figures = [f"p{share} {times[int((len(times) - 1) * share / 100)]:.1f} ms" for share in (50, 99, 99.9, 100)]
        print(f"{name}: {time.monotonic() - begun:.0f} s, {', '.join(figures)}", flush=True)


def verify(bootstrap: str, sent: int) -> None:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "verifier", "enable.partition.eof": True})
    unread, numbers = set(TURNS), []
    consumer.assign([TopicPartition(topic, partition, 0) for topic, partition in unread])
    while unread:
        record: Any = consumer.poll(TIMEOUT)
        if record.error():
            unread.discard((record.topic(), record.partition()))
        else:
            numbers.append(struct.unpack(">q", record.key())[0])
    consumer.close()
    if sorted(numbers) != list(range(sent)):
        raise SystemExit(
            f"{sent} records were sent, but {len(numbers)} were read, {len(set(numbers))} of them distinct"
        )
    print(f"all {sent} records were read exactly once")


def measure(cluster: GrowingCluster, options: argparse.Namespace) -> None:
    for node in NODES:
        cluster.start(node)
    cluster.command("ready --nodes 3 --wait 1m")
    for topic, weights in WEIGHTS.items():
        cluster.command(f"topic create {topic} --partitions {len(weights)}")
    load = Load(cluster.bootstrap, options.linger_ms)
    load.fill(options.megabytes)
    run("sync")
    thread = threading.Thread(target=load.produce, daemon=True)
    thread.start()
    load.measure("three nodes", lambda: time.sleep(options.seconds))
    load.measure("growing", cluster.grow)
    load.measure("five nodes", lambda: time.sleep(options.seconds))
    print(cluster.command("balancer plan --output table"))
    load.measure("shrinking", cluster.shrink)
    load.stop.set()
    thread.join()
    verify(cluster.bootstrap, load.sent)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("drave", help="the binary")
    parser.add_argument("--megabytes", type=int, default=1500, help="records to store first")
    parser.add_argument("--seconds", type=float, default=15, help="the duration of the phases without moves")
    parser.add_argument("--linger-ms", type=int, default=5, help="the producer's linger.ms")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        cluster = GrowingCluster(pathlib.Path(folder), Loopback())
        cluster.program = [options.drave]
        try:
            measure(cluster, options)
        finally:
            cluster.stop()


if __name__ == "__main__":
    main()
