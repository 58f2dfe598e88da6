"""Produces idempotently with acks=all through any fault, until FOLDER/stop exists; then reads everything back and checks it.

FOLDER/CLIENT holds the number of acknowledged records in the partition with the fewest. Record n goes to partition
n % PARTITIONS, as text (those of the Java client: to the partition of their keys). The caller writes the name of each phase to
FOLDER/phase, and the longest gap is reported by phase. At the end FOLDER/CLIENT.json gets the printed results too.

DRAVE_LOGIN has the format of security.py. DRAVE_CONSUMER_PROTOCOL names the clients, with spaces between them, whose records are read
by a group of the consumer protocol. DRAVE_REQUEST_TIMEOUT_MS replaces the clients' short request timeout.

usage: survive.py BOOTSTRAP CLIENT FOLDER
"""

import asyncio
import collections
import itertools
import json
import logging
import os
import pathlib
import subprocess
import sys
import threading
import time

import aiokafka
import confluent_kafka
import kafka
import security
from clients import TIMEOUT, Confluent, check, create, ends

PARTITIONS = 3
# Seconds between records, short enough that some are always in flight.
INTERVAL = 0.002
CODEC = "lz4"
CLOSED_BY_SIGTERM = [
    "Producer closed while send in progress",
    "Cannot perform operation after producer has been closed",
]
# Request timeout. By default clients wait 30 to 60 s for a broker that does not respond, however soon it has a successor.
REQUEST_TIMEOUT_MS = int(os.environ.get("DRAVE_REQUEST_TIMEOUT_MS", "2000"))


class Progress:
    """Acknowledged records with their places, and failed ones."""

    def __init__(self, client, folder):
        self.folder, self.count = pathlib.Path(folder), self.folder_file(folder, client)
        self.acked, self.failed, self.sent = {}, [], 0
        # By partition: number of acknowledged records, and time of the last acknowledgement.
        self.done, self.last = [0] * PARTITIONS, {}
        # By phase: longest time between two acknowledgements of a partition.
        self.phase, self.gaps = "", {}
        self.written_at = 0

    @staticmethod
    def folder_file(folder, client):
        return pathlib.Path(folder) / client

    def next_record(self):
        """Counts the next record; false once the caller asks for the end. Writes the progress only ten times a second."""
        if time.monotonic() - self.written_at >= 0.1:
            self.written_at = time.monotonic()
            phase = self.folder / "phase"
            self.phase = phase.read_text() if phase.exists() else ""
            fresh = self.count.with_suffix(".new")
            fresh.write_text(str(min(self.done)))
            fresh.rename(self.count)
            if (self.folder / "stop").exists():
                return False
        self.sent += 1
        return True

    def completed(self, number, partition, offset, error):
        if error is None:
            self.acked[number] = (partition, offset)
            now = time.monotonic()
            gap = now - self.last.get(partition, now)
            self.last[partition], self.gaps[self.phase] = now, max(gap, self.gaps.get(self.phase, 0))
            self.done[partition] += 1
        else:
            self.failed.append((number, error))


def confluent(bootstrap, topic, progress):
    producer = confluent_kafka.Producer(
        {
            "bootstrap.servers": bootstrap,
            "enable.idempotence": True,
            "compression.type": CODEC,
            "linger.ms": 2,
            "reconnect.backoff.max.ms": 200,
            "socket.timeout.ms": REQUEST_TIMEOUT_MS,
        }
        | security.librdkafka()
    )
    while progress.next_record():
        number = progress.sent - 1

        def completed(error, got, number=number):
            progress.completed(number, got.partition(), got.offset(), error)

        producer.produce(topic, b"%d" % number, partition=number % PARTITIONS, on_delivery=completed)
        producer.poll(0)
        time.sleep(INTERVAL)
    producer.flush(TIMEOUT)


def restart_refresh(cluster):
    """Works around kafka-python 3.0.12: a failed metadata request can end the task that refreshes the metadata."""
    task = cluster._refresh_loop_future
    if task is not None and task.is_done:
        cluster._refresh_loop_future = None
        cluster.request_update()


def kafka_python(bootstrap, topic, progress):
    producer = kafka.KafkaProducer(
        bootstrap_servers=bootstrap,
        acks="all",
        enable_idempotence=True,
        compression_type=CODEC,
        linger_ms=2,
        reconnect_backoff_max_ms=200,
        request_timeout_ms=REQUEST_TIMEOUT_MS,
        **security.kafka_python(),
    )
    while progress.next_record():
        number = progress.sent - 1
        sent = producer.send(topic, b"%d" % number, partition=number % PARTITIONS)
        sent.add_callback(lambda got, number=number: progress.completed(number, got.partition, got.offset, None))
        sent.add_errback(lambda error, number=number: progress.completed(number, None, None, error))
        restart_refresh(producer._metadata)
        time.sleep(INTERVAL)
    producer.close(TIMEOUT)


def aio(bootstrap, topic, progress):
    asyncio.run(aio_all(bootstrap, topic, progress))


async def aio_all(bootstrap, topic, progress):
    producer = aiokafka.AIOKafkaProducer(
        bootstrap_servers=bootstrap,
        enable_idempotence=True,
        compression_type=CODEC,
        linger_ms=2,
        **security.aiokafka(),
    )

    def completed(number, done):
        error = done.exception()
        got = None if error else done.result()
        progress.completed(number, got and got.partition, got and got.offset, error)

    async with producer:
        sent = collections.deque()
        while progress.next_record():
            number = progress.sent - 1
            one = await producer.send(topic, b"%d" % number, partition=number % PARTITIONS)
            one.add_done_callback(lambda done, number=number: completed(number, done))
            sent.append(one)
            await asyncio.sleep(INTERVAL)
        await asyncio.wait(sent, timeout=TIMEOUT)


def java(bootstrap, topic, progress):
    """Kafka's own producer, which prints a line per acknowledgement and numbers its records itself."""
    tool = pathlib.Path(os.environ["DRAVE_KAFKA_HOME"]) / "bin" / "kafka-verifiable-producer.sh"
    keys = {
        "enable.idempotence": "true",
        # The tool's default is 0.
        "retries": 2**31 - 1,
        "compression.type": CODEC,
        "request.timeout.ms": REQUEST_TIMEOUT_MS,
    } | security.java()
    config = progress.folder / "java.properties"
    config.write_text("".join(f"{key}={value}\n" for key, value in keys.items()))
    command = [tool, "--bootstrap-server", bootstrap, "--topic", topic, "--acks", "-1", "--throughput", "500"]
    # Without keys the client prefers fast partitions. These keys cover all partitions.
    command += ["--repeating-keys", "6"]
    environment = {**os.environ, "KAFKA_HEAP_OPTS": "-Xmx128m", "KAFKA_OPTS": "-XX:TieredStopAtLevel=1"}
    with subprocess.Popen(
        [*command, "--command-config", config], stdout=subprocess.PIPE, text=True, env=environment
    ) as producer:
        for line in producer.stdout:
            said = json.loads(line)
            if said["name"] == "producer_send_success":
                progress.completed(int(said["value"]), said["partition"], said["offset"], None)
            # The tool's shutdown hook closes the producer while its main thread may still be sending.
            elif said["name"] == "producer_send_error" and said["message"] not in CLOSED_BY_SIGTERM:
                progress.completed(int(said["value"]), None, None, said["message"])
            if not progress.next_record():
                producer.terminate()
    progress.sent = len(progress.acked) + len(progress.failed)


class Consumer(threading.Thread):
    """The only member of a group. It commits after each read."""

    def __init__(self, bootstrap, topic, protocol):
        super().__init__(daemon=True)
        self.topic, self.ended = topic, threading.Event()
        # Numbers read; acknowledged offsets by partition; number of assignments.
        self.seen, self.committed, self.assignments = set(), {}, 0
        self.config = {
            "bootstrap.servers": bootstrap,
            "group.id": f"follows {topic}",
            "group.protocol": protocol,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": False,
            "reconnect.backoff.max.ms": 200,
            "socket.timeout.ms": REQUEST_TIMEOUT_MS,
        } | security.librdkafka()

    def run(self):
        consumer = confluent_kafka.Consumer(self.config)
        consumer.subscribe([self.topic], on_assign=lambda *_: self.assigned())
        while not self.ended.is_set():
            got = [one for one in consumer.consume(200, 0.2) if one.error() is None]
            self.seen.update(int(one.value()) for one in got)
            if got:
                self.commit(consumer)
        consumer.close()

    def assigned(self):
        self.assignments += 1

    def commit(self, consumer):
        try:
            done = consumer.commit(asynchronous=False)
        except confluent_kafka.KafkaException:
            # The outcome is unknown. The next commit covers it.
            return
        # Partitions without new records have no offset.
        completed = (one for one in done if one.error is None and one.offset >= 0)
        self.committed.update((one.partition, one.offset) for one in completed)

    def lost(self):
        """Number of partitions whose committed offset is below the acknowledged one. It may be above, after a lost response."""
        consumer = confluent_kafka.Consumer(self.config)
        asked = [confluent_kafka.TopicPartition(self.topic, one) for one in self.committed]
        found = {one.partition: one.offset for one in consumer.committed(asked, TIMEOUT)}
        consumer.close()
        return sum(found[partition] < offset for partition, offset in self.committed.items())


def is_elsewhere(place, acked):
    """Whether a record is not where its acknowledgement said. librdkafka infers the acknowledgement of a batch whose response came
    too late from that of the next batch, and then knows no offset."""
    (partition, offset), (acked_partition, acked_offset) = place, acked
    return partition != acked_partition or acked_offset not in (None, offset)


def verdict(progress, found, consumer):
    """Compares the acknowledged records with the contents of the topic."""
    numbers = [int(one.value) for one in found]
    place = {int(one.value): (one.partition, one.offset) for one in found}
    disordered = 0
    for partition in range(PARTITIONS):
        own = [int(one.value) for one in found if one.partition == partition]
        disordered += sum(later < earlier for earlier, later in itertools.pairwise(own))
    return {
        "refused": len(progress.failed),
        "unanswered": progress.sent - len(progress.acked) - len(progress.failed),
        "lost": len(progress.acked.keys() - place.keys()),
        "moved": sum(is_elsewhere(place.get(number, at), at) for number, at in progress.acked.items()),
        "doubled": len(numbers) - len(place),
        "out of order": disordered,
        "never sent": len(place.keys() - range(progress.sent)),
        "not followed": len(place.keys() - consumer.seen),
        "commits lost": consumer.lost(),
        "rebalances": consumer.assignments - 1,
    }


def main(bootstrap, client, folder):
    # Shown if the client fails.
    logging.basicConfig(level=logging.WARNING, format="%(asctime)s %(name)s: %(message)s")
    topic = f"survive-{client}-{pathlib.Path(folder).name.strip('.')}"
    progress = Progress(client, folder)
    create(bootstrap, topic, PARTITIONS)
    is_new = client in os.environ.get("DRAVE_CONSUMER_PROTOCOL", "").split()
    consumer = Consumer(bootstrap, topic, "consumer" if is_new else "classic")
    consumer.start()
    clients = {"confluent-kafka": confluent, "kafka-python": kafka_python, "aiokafka": aio, "java": java}
    clients[client](bootstrap, topic, progress)
    found = Confluent().read(bootstrap, topic, ends(bootstrap, topic))
    end = time.monotonic() + TIMEOUT
    while len(consumer.seen) < len(found) and time.monotonic() < end:
        time.sleep(0.05)
    consumer.ended.set()
    consumer.join(TIMEOUT)
    result = verdict(progress, found, consumer)
    gaps = {phase: round(gap * 1000) for phase, gap in progress.gaps.items()}
    counts = {"acknowledged": len(progress.acked), "read": len(found)}
    (progress.folder / f"{client}.json").write_text(json.dumps({"gaps": gaps} | counts | result))
    longest = max(gaps.values(), default=0)
    print(f"{client}: acknowledged {len(progress.acked)}, read {len(found)}, longest gap {longest} ms, {result}")
    if consumer.is_alive():
        print(f"{client}: the consumer did not close")
    for phase, gap in gaps.items():
        print(f"{client}: {phase}: {gap} ms")
    check(not any(result.values()), f"{result}, refused: {progress.failed[:3]}")
    check(len(progress.acked) > 0, "no record was acknowledged")
    check(len(consumer.committed) == PARTITIONS, f"commits in only {consumer.committed}")
    print("ok")


main(*sys.argv[1:])
