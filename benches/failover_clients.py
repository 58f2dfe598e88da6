"""Clients that notice the faults: producers and a consumer group. Each records its gaps and its acknowledgements."""

import collections
import datetime
import json
import logging
import pathlib
import subprocess
import sys
import threading
import time
from collections.abc import Iterable
from typing import Any

import confluent_kafka
from confluent_kafka import ElectionType, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from failover_nodes import NODES, TIMEOUT, until

# A partition, or "" for commits.
Kind = int | str
QUIET = logging.getLogger("librdkafka")
QUIET.addHandler(logging.NullHandler())
QUIET.propagate = False
IDEMPOTENT = {"enable.idempotence": True, "linger.ms": 0}
LEADER_ONLY = {"acks": 1, "linger.ms": 0}
# Other clients with producers that can take part, and their names in tests/clients/survive.py.
OTHERS = {name: name for name in ["java", "kafka-python", "aiokafka"]} | {"librdkafka": "confluent-kafka"}
SURVIVE = pathlib.Path(__file__).parents[1] / "tests" / "clients" / "survive.py"


# By default clients wait 30 to 60 s for a broker that does not respond.
socket_timeout_ms = 1500


def settings(bootstrap: str, more: dict[str, Any] | None = None) -> dict[str, Any]:
    own = {
        "bootstrap.servers": bootstrap,
        "socket.timeout.ms": socket_timeout_ms,
        "reconnect.backoff.max.ms": 200,
    }
    return own | (more or {})


def create(bootstrap: str, topic: str, partitions: int) -> None:
    admin = AdminClient(settings(bootstrap), logger=QUIET)
    admin.create_topics([NewTopic(topic, partitions, len(NODES))])[topic].result(TIMEOUT)


def elect_preferred(bootstrap: str) -> None:
    """Elects the preferred leaders. Some brokers return an error if they lead already."""
    admin = AdminClient(settings(bootstrap), logger=QUIET)
    try:
        admin.elect_leaders(ElectionType.PREFERRED).result(TIMEOUT)
    except confluent_kafka.KafkaException as error:
        print(f"electing preferred leaders: {error}", file=sys.stderr)


class Gaps:
    """The longest time between two events of each kind, such as the acknowledgements of a partition."""

    def __init__(self) -> None:
        self.last: dict[Kind, float] = {}
        self.longest: dict[Kind, float] = {}
        self.ended: dict[Kind, datetime.datetime] = {}

    def note(self, kind: Kind) -> None:
        now = time.monotonic()
        gap = now - self.last.get(kind, now)
        if gap >= self.longest.get(kind, 0):
            self.longest[kind], self.ended[kind] = gap, datetime.datetime.now(datetime.UTC)
        self.last[kind] = now

    def forget(self) -> None:
        self.longest = {}

    def ms(self, kinds: Iterable[Kind]) -> int | None:
        """The longest gap of these kinds, ms. None without events."""
        found = [self.longest[kind] for kind in kinds if kind in self.longest]
        return round(1000 * max(found)) if found else None

    def __str__(self) -> str:
        """The longest gap, with its end in the time of the nodes' logs."""
        kind = max(self.longest, key=lambda kind: self.longest[kind])
        return f"longest gap {self.ms([kind])} ms, of {kind}, until {self.ended[kind]:%H:%M:%S.%f} UTC"


class Producer(threading.Thread):
    """Sends a record per millisecond to the partitions in turn. The records are numbered from `first` on."""

    def __init__(
        self, bootstrap: str, topic: str, partitions: int, first: int, more: dict[str, Any] = IDEMPOTENT
    ) -> None:
        super().__init__(daemon=True)
        self.settings = settings(bootstrap, more)
        self.topic, self.partitions, self.first, self.next = topic, partitions, first, first
        self.acknowledged: dict[int, tuple[int, int | None]] = {}
        self.failed: list[str] = []
        self.gaps = Gaps()
        self.times: list[float] = []
        self.ended = threading.Event()

    def run(self) -> None:
        producer = confluent_kafka.Producer(self.settings, logger=QUIET)
        while not self.ended.is_set():
            number, self.next = self.next, self.next + 1
            producer.produce(
                self.topic,
                b"%d" % number,
                partition=number % self.partitions,
                on_delivery=lambda error, got, number=number: self.delivered(number, error, got),
            )
            producer.poll(0)
            time.sleep(0.001)
        producer.flush(TIMEOUT)
        # The last gap may not have ended.
        for partition in list(self.gaps.last):
            self.gaps.note(partition)

    def delivered(self, number: int, error: Any, got: Any) -> None:
        if error is not None:
            self.failed.append(str(error))
            return
        self.acknowledged[number] = (got.partition(), got.offset())
        self.gaps.note(got.partition())
        self.times.append(self.gaps.last[got.partition()])

    def is_working(self) -> bool:
        return len(self.gaps.last) == self.partitions

    def forget(self) -> None:
        self.gaps.forget()

    def end(self) -> None:
        self.ended.set()
        self.join(2 * TIMEOUT)

    def verdict(self, found: "Found") -> dict[str, int]:
        sent = range(self.first, self.next)
        return {
            "acknowledged": len(self.acknowledged),
            "read": sum(number in found.places for number in sent),
            "lost": sum(not found.has(number, *place) for number, place in self.acknowledged.items()),
            "doubled": sum(len(found.places.get(number, ())) > 1 for number in sent),
            "out of order": sum(number in found.disordered for number in sent),
        }


class NewClients(threading.Thread):
    """Starts clients after a fault until a leader accepts a record of one, and measures the time since the fault."""

    # Seconds. A fault needs some time to take effect.
    FIRST_AFTER, INTERVAL, LIMIT = 0.1, 0.05, 20
    # Not a number of `Producer`.
    RECORD = b"-1"

    def __init__(self, bootstrap: str, topic: str, partition: int) -> None:
        super().__init__(daemon=True)
        self.bootstrap, self.topic, self.partition = bootstrap, topic, partition
        self.accepted: float | None = None

    def run(self) -> None:
        begun, started = time.monotonic(), []
        time.sleep(self.FIRST_AFTER)
        while self.accepted is None and time.monotonic() < begun + self.LIMIT:
            client = confluent_kafka.Producer(settings(self.bootstrap, {"linger.ms": 0}), logger=QUIET)
            client.produce(self.topic, self.RECORD, partition=self.partition, on_delivery=self.delivered)
            started.append(client)
            due = time.monotonic() + self.INTERVAL
            while self.accepted is None and time.monotonic() < due:
                for client in started:
                    client.poll(0.002)
        self.accepted = self.accepted and self.accepted - begun
        for client in started:
            client.purge()

    def delivered(self, error: Any, _: Any) -> None:
        if error is None and self.accepted is None:
            self.accepted = time.monotonic()

    def ms(self) -> int | None:
        self.join(2 * TIMEOUT)
        return None if self.accepted is None else round(1000 * self.accepted)


class Found:
    """The contents of a topic: places of each number, and the numbers that follow a larger one."""

    def __init__(self, bootstrap: str, topic: str, partitions: int) -> None:
        self.places: dict[int, list[tuple[int, int]]] = collections.defaultdict(list)
        self.disordered: set[int] = set()
        last: dict[int, int] = {}
        wanted = [TopicPartition(topic, one, 0) for one in range(partitions)]
        consumer = confluent_kafka.Consumer(settings(bootstrap, {"group.id": "unused"}), logger=QUIET)
        left = sum(consumer.get_watermark_offsets(one, TIMEOUT)[1] for one in wanted)
        consumer.assign(wanted)
        end = time.monotonic() + TIMEOUT
        while left > 0 and time.monotonic() < end:
            for got in consumer.consume(10_000, 0.5):
                if got.error() is None:
                    left -= 1
                    number, partition = int(got.value()), got.partition()
                    self.places[number].append((partition, got.offset()))
                    if number < last.get(partition, number):
                        self.disordered.add(number)
                    last[partition] = number
        consumer.close()

    def has(self, number: int, partition: int, offset: int | None) -> bool:
        """Whether a record is where it was acknowledged. librdkafka knows no offset if it has concluded the success of
        a batch from that of the next one."""
        return any(place[0] == partition and offset in (None, place[1]) for place in self.places.get(number, ()))


class Group(threading.Thread):
    """The only member of a group. It commits ten times a second."""

    def __init__(self, bootstrap: str, topic: str, name: str) -> None:
        super().__init__(daemon=True)
        self.reading, self.committing = Gaps(), Gaps()
        self.committed: dict[tuple[str, int], int] = {}
        self.lost: int | None = None
        own = {
            "group.id": name,
            "auto.offset.reset": "latest",
            "enable.auto.commit": False,
            "on_commit": self.committed_to,
        }
        self.consumer = confluent_kafka.Consumer(settings(bootstrap, own), logger=QUIET)
        self.consumer.subscribe([topic])
        self.ended = threading.Event()

    def run(self) -> None:
        due = 0.0
        while not self.ended.is_set():
            got = [one.partition() for one in self.consumer.consume(200, 0.02) if one.error() is None]
            for partition in got:
                self.reading.note(partition)
            if got and time.monotonic() > due:
                self.consumer.commit(asynchronous=True)
                due = time.monotonic() + 0.1
        promised = dict(self.committed)
        said = self.consumer.committed([TopicPartition(*one) for one in promised], TIMEOUT)
        self.lost = sum(one.offset < promised[one.topic, one.partition] for one in said)
        self.consumer.close()

    def committed_to(self, error: Any, offsets: Any) -> None:
        if error is None and not any(one.error for one in offsets):
            self.committing.note("")
            self.committed.update({(one.topic, one.partition): one.offset for one in offsets if one.offset >= 0})

    def is_working(self) -> bool:
        return bool(self.committed)

    def forget(self) -> None:
        self.reading.forget()
        self.committing.forget()

    def end(self) -> None:
        self.ended.set()
        self.join(2 * TIMEOUT)

    def verdict(self) -> dict[str, int | None]:
        reading = self.reading.ms(self.reading.longest)
        return {"reading, ms": reading, "committing, ms": self.committing.ms([""]), "commits lost": self.lost}


class Other:
    """The producer of another client, run and checked by tests/clients/survive.py."""

    def __init__(self, bootstrap: str, client: str, folder: pathlib.Path) -> None:
        self.client, self.folder = OTHERS[client], folder
        self.topic = f"survive-{self.client}"
        folder.mkdir()
        command: list[str | pathlib.Path] = [sys.executable, "-B", SURVIVE, bootstrap, self.client, folder]
        # A file, because the client would block on a full pipe.
        self.log = folder / "log"
        with open(self.log, "w") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def acknowledged(self) -> int:
        """Acknowledged records of the partition with the fewest."""
        if self.process.poll() is not None:
            raise TimeoutError(f"{self.client} has ended: {self.log.read_text()[-1000:]}")
        count = self.folder / self.client
        return int(count.read_text()) if count.exists() else 0

    def await_progress(self) -> None:
        least = self.acknowledged() + 200
        until(f"{self.client} gets acknowledgements", lambda: self.acknowledged() >= least)

    def enter(self, phase: str) -> None:
        fresh = self.folder / "phase.new"
        fresh.write_text(phase)
        fresh.rename(self.folder / "phase")
        # The client reads the phase ten times a second.
        self.await_progress()

    def end(self) -> dict[str, Any]:
        """The client's report: its longest gap in each phase, ms, and counts of its records."""
        (self.folder / "stop").touch()
        self.process.wait(4 * TIMEOUT)
        verdict = self.folder / f"{self.client}.json"
        if not verdict.exists():
            raise TimeoutError(f"{self.client} wrote no report: {self.log.read_text()[-1000:]}")
        found = json.loads(verdict.read_text())
        # A record at another offset than acknowledged counts as lost.
        return found | {"lost": found["lost"] + found["moved"]}

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
