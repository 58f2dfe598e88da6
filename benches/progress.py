"""Checks that three nodes with a network delay between them keep all replicas in sync under full load.

The nodes use the default timeouts. They serve kafka-producer-perf-test.sh without a rate limit, a librdkafka producer
of records from 100 B to 5 MB, and a consumer group. Both producers use acks=all and never retry. No ISR may shrink, no
write may fail, and the group must keep receiving records from every partition. Then the load is halved, and a node
restarts and must rejoin every ISR. Exits with 1 otherwise.

Needs root, a C compiler, iproute2 and confluent-kafka.
"""

import argparse
import contextlib
import os
import pathlib
import random
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Iterator

from confluent_kafka import Consumer, KafkaError, Producer
from failover_nodes import NODES, PORT, Cluster, Loopback, run, until

# In the network of with-latency.c, this address leads to the same host as 127.0.0.1, but with the delay.
FAR = "127.9.0.2"
TOPICS, PARTITIONS = ("uniform", "mixed"), 6
TOPIC_SETTINGS = ("max.message.bytes=6000000", "retention.bytes=100000000", "segment.bytes=50000000")
RECORD_BYTES = 1000
MIXED_BYTES_PER_SECOND = 10e6
# Seconds: the longest time in which a partition may deliver nothing, and the downtime of the restarted node.
MAX_GAP, DOWNTIME = 15, 5


class DistantCluster(Cluster):
    """Clients reach the nodes without a delay."""

    def keys(self, node: int) -> dict[str, object]:
        ports = {"PLAINTEXT": PORT + node, "CONTROLLER": PORT + 10 + node, "BROKERS": PORT + 20 + node}
        hosts = {"PLAINTEXT": "127.0.0.1", "CONTROLLER": FAR, "BROKERS": FAR}
        return super().keys(node) | {
            "controller.quorum.voters": ",".join(f"{other}@{FAR}:{PORT + 10 + other}" for other in NODES),
            "listeners": ",".join(f"{name}://0.0.0.0:{port}" for name, port in ports.items()),
            "advertised.listeners": ",".join(f"{name}://{hosts[name]}:{port}" for name, port in ports.items()),
            "listener.security.protocol.map": ",".join(f"{name}:PLAINTEXT" for name in ports),
            "inter.broker.listener.name": "BROKERS",
            "drave.http.listeners": f"127.0.0.1:{PORT + 30 + node}",
            # The load would fill the disk between two default retention checks.
            "log.retention.check.interval.ms": 2000,
            "log.initial.task.delay.ms": 0,
            "log.segment.delete.delay.ms": 1000,
        }

    def isr_shrinks(self) -> int:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        pages = "".join(opener.open(f"http://127.0.0.1:{PORT + 30 + node}/metrics").read().decode() for node in NODES)
        counts = re.findall(r"^kafka_server_replicamanager_isrshrinks_total\S* (\d+)", pages, re.MULTILINE)
        assert len(counts) == len(NODES), "each node reports its ISR shrinks"
        return sum(map(int, counts))

    def is_whole(self) -> bool:
        return all(self.is_in_sync(topic) for topic in (*TOPICS, "__consumer_offsets"))


class Load:
    """The clients of one phase, and their results. `rate` limits the Java producer, in records per second."""

    def __init__(self, cluster: Cluster, kafka: pathlib.Path, rate: int | None) -> None:
        self.cluster, self.kafka, self.rate = cluster, kafka, rate
        # A restart moves leaders, after which producers have to retry.
        self.retries = 0 if rate is None else 1000
        self.stopping = threading.Event()
        self.errors: list[str] = []
        self.mixed_records = 0
        self.received_at = {(topic, index): time.monotonic() for topic in TOPICS for index in range(PARTITIONS)}
        self.longest_gap = 0.0
        self.report = cluster.folder / f"producer-{rate or 'unlimited'}.log"

    @contextlib.contextmanager
    def running(self) -> Iterator["Load"]:
        options = f"--topic uniform --num-records {10**10} --record-size {RECORD_BYTES} --throughput {self.rate or -1}"
        settings = f"--command-property bootstrap.servers={self.cluster.bootstrap} acks=all retries={self.retries}"
        with self.report.open("w") as report:
            command = [str(self.kafka / "bin/kafka-producer-perf-test.sh"), *options.split(), *settings.split()]
            java = subprocess.Popen(command, stdout=report, stderr=report)
        threads = [threading.Thread(target=client) for client in (self.produce, self.consume)]
        for thread in threads:
            thread.start()
        try:
            yield self
            if java.poll() is not None or not all(thread.is_alive() for thread in threads):
                self.errors.append("a client has ended early")
        finally:
            self.stopping.set()
            java.kill()
            java.wait()
            for thread in threads:
                thread.join()
        self.errors += re.findall(r"^org\.apache\.kafka\S*Exception.*", self.report.read_text(), re.MULTILINE)

    def produce(self) -> None:
        settings = {"acks": "all", "retries": self.retries, "message.max.bytes": 6_000_000, "log_level": 0}
        producer = Producer({"bootstrap.servers": self.cluster.bootstrap, **settings})
        choices, due = random.Random(1), time.monotonic()
        while not self.stopping.wait(max(0, due - time.monotonic())):
            size = int(100 * 50_000 ** choices.random())
            producer.produce("mixed", bytes(size), partition=choices.randrange(PARTITIONS), on_delivery=self.delivered)
            producer.poll(0)
            due += size / MIXED_BYTES_PER_SECOND * (1 if self.rate is None else 2)
        if producer.flush(30):
            self.errors.append("records of librdkafka were not acknowledged")

    def delivered(self, error: KafkaError | None, _record: object) -> None:
        if error:
            self.errors.append(str(error))
        else:
            self.mixed_records += 1

    def consume(self) -> None:
        settings = {
            "group.id": "readers",
            "auto.offset.reset": "earliest",
            "fetch.queue.backoff.ms": 10,
            "log_level": 0,
        }
        consumer = Consumer({"bootstrap.servers": self.cluster.bootstrap, **settings})
        consumer.subscribe(list(TOPICS))
        while not self.stopping.is_set():
            records, now = consumer.consume(10_000, 0.1), time.monotonic()
            self.longest_gap = max(self.longest_gap, now - min(self.received_at.values()))
            self.received_at |= {(record.topic(), record.partition()): now for record in records if not record.error()}
        consumer.close()

    def java_rate(self) -> int:
        rates = [float(rate) for rate in re.findall(r"([\d.]+) records/sec", self.report.read_text())]
        return int(sum(rates) / max(len(rates), 1))

    def judge(self, phase: str, shrinks: int) -> bool:
        print(
            f"  {phase}: Java {self.java_rate() * RECORD_BYTES / 1e6:.1f} MB/s, librdkafka {self.mixed_records} records,"
            f" {shrinks} ISR shrinks, {len(self.errors)} failed writes, longest consumer gap {self.longest_gap:.1f} s",
            *sorted(set(self.errors))[:5],
            sep="\n    ",
        )
        return not shrinks and not self.errors and self.longest_gap <= MAX_GAP


def prepare(cluster: DistantCluster) -> None:
    for node in NODES:
        cluster.start(node)
    until("the cluster starts", cluster.is_up)
    options = [f"--bootstrap={cluster.bootstrap}", f"--partitions={PARTITIONS}"]
    for topic in TOPICS:
        run(*cluster.program, "topic", "create", topic, *options, *(f"--config={it}" for it in TOPIC_SETTINGS))
    until("a group coordinator", lambda: cluster.coordinator("readers"))
    until("all replicas are in sync", cluster.is_whole)


def check(cluster: DistantCluster, kafka: pathlib.Path, seconds: int) -> bool:
    before = cluster.isr_shrinks()
    with Load(cluster, kafka, None).running() as full:
        time.sleep(seconds)
    has_passed = full.judge("full load", cluster.isr_shrinks() - before)
    with Load(cluster, kafka, max(full.java_rate() // 2, 1)).running() as half:
        time.sleep(10)
        cluster.end([NODES[-1]], signal.SIGTERM)
        time.sleep(DOWNTIME)
        cluster.start(NODES[-1])
        started = time.monotonic()
        until("the restarted node rejoins every ISR", cluster.is_whole)
        rejoined, before = time.monotonic() - started, cluster.isr_shrinks()
        time.sleep(10)
    return half.judge(f"half load, rejoined after {rejoined:.1f} s", cluster.isr_shrinks() - before) and has_passed


def within_network(arguments: argparse.Namespace) -> bool:
    with tempfile.TemporaryDirectory() as folder:
        cluster = DistantCluster(pathlib.Path(folder), Loopback())
        cluster.program, has_passed = [arguments.drave], False
        try:
            prepare(cluster)
            has_passed = check(cluster, arguments.kafka_home, arguments.seconds)
        finally:
            cluster.stop()
            for log in [] if has_passed else sorted(cluster.folder.glob("node*.log")):
                lines = re.findall(r".*(?:WARN|ERROR|ISR|fenc).*", log.read_text())
                print(log.name, *lines[:20], sep="\n  ")
        return has_passed


def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("drave", help="an optimized build")
    parser.add_argument("kafka_home", type=pathlib.Path, help="an unpacked Apache Kafka")
    parser.add_argument("--round-trips", type=float, nargs="+", default=[2, 20], metavar="MS", help="default: 2 20")
    parser.add_argument("--seconds", type=int, default=300, help="of full load for each round trip; default: 300")
    parser.add_argument("--within-network", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.within_network:
        return within_network(arguments)
    if os.geteuid() != 0:
        sys.exit("creating the delayed network requires root")
    with tempfile.TemporaryDirectory() as folder:
        tool, has_passed = f"{folder}/with-latency", True
        run("cc", "-O2", "-o", tool, pathlib.Path(__file__).with_name("with-latency.c"))
        for round_trip in arguments.round_trips:
            print(f"{round_trip:g} ms round trip, {arguments.seconds} s of full load", flush=True)
            command = [tool, str(round_trip), "0", sys.executable, "-u", *sys.argv, "--within-network"]
            has_passed &= subprocess.run(command, check=False).returncode == 0
    return has_passed


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
