"""Three nodes with an object store, and a standby node that mirrors them. Their state expires within seconds."""

import http.client
import os
import subprocess
import time
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

from . import wire

TOPIC = "events"
PASSWORD = "secret"
# Unknown topics, missing leaders and coordinators, timeouts, too few replicas, and transactions that are still ending.
RETRIABLE_ERRORS = {3, 5, 6, 7, 14, 15, 16, 19, 20, 41, 51}
# A larger pipeline could fill the socket buffers in both directions.
PIPELINED_REQUESTS = 100
PORTS_PER_NODE = 5

SHORT_LIVES = {
    "broker.session.timeout.ms": 6000,
    "connection.failed.authentication.delay.ms": 0,
    "drave.topic.restore.ms": 1000,
    "group.initial.rebalance.delay.ms": 0,
    "log.cleaner.backoff.ms": 500,
    "log.cleaner.delete.retention.ms": 0,
    "log.cleaner.min.cleanable.ratio": 0.01,
    "log.flush.interval.ms": 1000,
    "log.retention.check.interval.ms": 1000,
    "log.retention.ms": 3000,
    "log.roll.ms": 1000,
    "log.segment.delete.delay.ms": 0,
    "max.incremental.fetch.session.cache.slots": 20,
    "offsets.retention.check.interval.ms": 1000,
    "offsets.topic.num.partitions": 1,
    "producer.id.expiration.ms": 3000,
    "replica.lag.time.max.ms": 10000,
    "share.coordinator.snapshot.update.records.per.snapshot": 5,
    "share.coordinator.state.topic.num.partitions": 1,
    "share.coordinator.state.topic.prune.interval.ms": 1000,
    "transaction.state.log.num.partitions": 1,
}
FREQUENT_BACKUPS = {
    "drave.backup.interval.ms": 2000,
    "drave.backup.retention.ms": 2000,
    "drave.remote.storage.delete.delay.ms": 1000,
    "remote.log.manager.task.interval.ms": 1000,
}
PLAIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"
LOGINS = {
    "sasl.enabled.mechanisms": "PLAIN",
    "listener.name.sasl_plaintext.plain.sasl.jaas.config": f'{PLAIN_MODULE} required user_app="{PASSWORD}";',
}


class RunError(Exception):
    """The run has no verdict."""


def reaches(condition: Callable[[], object], seconds: float) -> bool:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.5)
    return True


def wait_for(what: str, condition: Callable[[], object]) -> None:
    if not reaches(condition, wire.TIMEOUT_SECONDS):
        raise RunError(f"timed out waiting for {what}")


def call_http(port: int, path: str, body: str | None = None, headers: Mapping[str, str] | None = None) -> str:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=wire.TIMEOUT_SECONDS)
    try:
        connection.request("GET" if body is None else "POST", path, body, dict(headers or {}))
        response = connection.getresponse()
        text = response.read().decode()
    finally:
        connection.close()
    if response.status != 200:
        raise OSError(f"{path}: {response.status} {text}")
    return text


class Node:
    def __init__(self, drave: Path, folder: Path, number: int, first_port: int) -> None:
        self.drave, self.number = drave, number
        self.data, self.log = folder / f"node{number}", folder / f"node{number}.log"
        ports = range(first_port + number * PORTS_PER_NODE, first_port + (number + 1) * PORTS_PER_NODE)
        self.port, self.quorum_port, self.sasl_port, self.http_port, self.sqs_port = ports
        self.settings: dict[str, object] = {}
        self.process: subprocess.Popen[bytes] | None = None

    def configure(self, voters: list["Node"], settings: Mapping[str, object], has_logins: bool = False) -> None:
        listeners = {"PLAINTEXT": self.port, "CONTROLLER": self.quorum_port}
        listeners |= {"SASL_PLAINTEXT": self.sasl_port} if has_logins else {}
        self.settings = {
            "node.id": self.number,
            "log.dirs": self.data / "logs",
            "metadata.log.dir": self.data / "metadata",
            "listeners": ",".join(f"{name}://127.0.0.1:{port}" for name, port in listeners.items()),
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
            "controller.quorum.voters": ",".join(f"{node.number}@127.0.0.1:{node.quorum_port}" for node in voters),
            "default.replication.factor": len(voters),
            "drave.http.listeners": f"127.0.0.1:{self.http_port}",
            **SHORT_LIVES,
            **(LOGINS if has_logins else {}),
            **settings,
        }

    def start(self) -> None:
        overrides = [word for key, value in self.settings.items() for word in ("--override", f"{key}={value}")]
        with self.log.open("ab") as log:
            # Memory that the allocator keeps for later would hide a small leak.
            self.process = subprocess.Popen([self.drave, *overrides], stderr=log, env={"MIMALLOC_PURGE_DELAY": "0"})

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def pid(self) -> int:
        if not self.process or self.process.poll() is not None:
            raise RunError(f"node {self.number} has stopped:\n{self.log.read_text()[-3000:]}")
        return self.process.pid

    def is_ready(self) -> bool:
        self.pid()
        try:
            return bool(call_http(self.http_port, "/health/ready"))
        except OSError:
            return False

    def samples(self) -> list[str]:
        return [line for line in call_http(self.http_port, "/metrics").splitlines() if not line.startswith("#")]

    def metric(self, name: str) -> float:
        """The sum over all labels."""
        pairs = (line.rsplit(" ", 1) for line in self.samples())
        return sum(float(value) for series, value in pairs if series.partition("{")[0] == name)

    def command(self, *words: str) -> str:
        variables = {"DRAVE_BOOTSTRAP": f"127.0.0.1:{self.port}", "HOME": os.fspath(self.data)}
        done = subprocess.run([self.drave, *words], env=variables, capture_output=True, text=True, check=False)
        if done.returncode:
            raise RunError(f"drave {' '.join(words)}: {done.stderr}")
        return done.stdout


class Cluster:
    def __init__(self, drave: Path, folder: Path, first_port: int, settings: Mapping[str, str]) -> None:
        self.all_nodes = [Node(drave, folder, number, first_port) for number in range(4)]
        self.standby, *self.nodes = self.all_nodes
        self.store = folder / "store"
        # A node with logins would demand signed SQS requests.
        self.standby.configure([self.standby], settings, has_logins=True)
        for node in self.nodes:
            own = {"drave.remote.storage.url": self.store.as_uri(), "drave.sqs.listeners": f"127.0.0.1:{node.sqs_port}"}
            node.configure(self.nodes, {**FREQUENT_BACKUPS, **own, **settings})
        # The node that has last served each API.
        self._routes: dict[int, int] = {}

    def start(self) -> None:
        for node in self.all_nodes:
            node.start()
        self.wait_until_ready()
        self.create_topic(TOPIC)
        self.ask(wire.FIND_COORDINATOR, [wire.string("any") + kind for kind in (b"\0", b"\1")])

    def stop(self) -> None:
        for node in self.all_nodes:
            node.kill()

    def wait_until_ready(self) -> None:
        wait_for("all nodes to be ready", lambda: all(node.is_ready() for node in self.all_nodes))

    def metric(self, name: str) -> float:
        return sum(node.metric(name) for node in self.all_nodes)

    def create_topic(self, name: str, settings: Mapping[str, str] | None = None) -> None:
        configs = wire.array(*(wire.string(key) + wire.string(value) for key, value in (settings or {}).items()))
        topic = wire.string(name) + wire.int32(1) + wire.int16(len(self.nodes)) + wire.array() + configs
        already_exists = 36
        self.ask(wire.create_topics(name), [wire.array(topic) + wire.int32(wire.TIMEOUT_MS) + b"\0"], already_exists)

    def ask(self, api: wire.Api, bodies: Iterable[bytes], harmless_error: int = 0) -> list[bytes]:
        """Repeats each request on one node after the other, until it reaches its leader or coordinator."""
        pending = dict(enumerate(bodies))
        responses = [b""] * len(pending)
        deadline = time.monotonic() + wire.TIMEOUT_SECONDS
        while pending:
            route, numbers = self._routes.get(api.key, 0), list(pending)[:PIPELINED_REQUESTS]
            answers = wire.exchange(self.nodes[route].port, [(api, pending[number]) for number in numbers])
            for number, response in zip(numbers, answers, strict=True):
                code = wire.error_code(api, response)
                if code in (0, harmless_error):
                    responses[number], deadline = response, time.monotonic() + wire.TIMEOUT_SECONDS
                    del pending[number]
                elif code not in RETRIABLE_ERRORS or time.monotonic() > deadline:
                    raise RunError(f"API {api.key} has failed with error {code}")
            if any(number in pending for number in numbers):
                self._routes[api.key] = (route + 1) % len(self.nodes)
                time.sleep(0.02)
        return responses
