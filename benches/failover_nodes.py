"""Three nodes on this machine, each a broker and a controller: how they are run and disconnected, and what they report."""

import os
import pathlib
import shutil
import signal
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple, TypeVar

T = TypeVar("T")

NODES = (1, 2, 3)
PORT = 19700
# Timeout for everything, seconds.
TIMEOUT = 120


class NotReady(Exception):
    """A node does not know the answer yet, or does not respond."""


class Partition(NamedTuple):
    leader: int
    epoch: int
    in_sync: list[int]


# Error code and partitions.
Topic = tuple[int, dict[int, Partition]]


class Epochs(NamedTuple):
    """Number of leader elections: of all partitions together, and of the quorum."""

    partitions: int
    quorum: int


def until(what: str, condition: Callable[[], T]) -> T:
    """Waits until the condition is true; returns its value."""
    end = time.monotonic() + TIMEOUT
    while time.monotonic() < end:
        try:
            if found := condition():
                return found
        except (NotReady, OSError, struct.error):
            pass
        time.sleep(0.02)
    raise TimeoutError(f"not within {TIMEOUT} s: {what}")


def run(*command: str | pathlib.Path) -> str:
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


class Loopback:
    """All nodes share one interface, so packets cannot be dropped by sender and receiver."""

    can_cut = False

    def host(self, node: int) -> str:
        return "localhost"

    def within(self, node: int) -> list[str]:
        return []

    def remove(self) -> None:
        pass


class Namespaces:
    """Each node has a network of its own, 198.18.NODE.0/24 (RFC 2544: for benchmarks).

    A router in a fifth network forwards the packets between these networks and that of the clients (0), or drops them.
    Everything is set up inside these networks and removed with them, except for one link and one route of the machine.

        clients 198.18.0.2 ──┐
         node 1 198.18.1.2 ──┤
         node 2 198.18.2.2 ──┼── router: 198.18.*.1, iptables -A FORWARD -s … -d … -j DROP
         node 3 198.18.3.2 ──┘
    """

    can_cut = True
    LINK, CLIENTS, ROUTER = "failover", 0, "failover-router"

    def __init__(self) -> None:
        self.remove()
        try:
            for name in [self.ROUTER, *map(self.name, NODES)]:
                run("ip", "netns", "add", name)
            for end in (self.CLIENTS, *NODES):
                self.connect(end)
            run(*self.enter(self.ROUTER), "sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward")
            self.heal()
        except BaseException:
            self.remove()
            raise

    def name(self, node: int) -> str:
        return f"failover-{node}"

    def enter(self, name: str) -> list[str]:
        return ["nsenter", f"--net=/run/netns/{name}"]

    def host(self, node: int) -> str:
        return f"198.18.{node}.2"

    def within(self, node: int) -> list[str]:
        return [] if node == self.CLIENTS else self.enter(self.name(node))

    def connect(self, end: int) -> None:
        here, there, far = self.within(end), self.enter(self.ROUTER), f"to-{end}"
        run(*here, "ip", "link", "add", self.LINK, "type", "veth", "peer", "name", far, "netns", self.ROUTER)
        run(*here, "ip", "addr", "add", f"{self.host(end)}/24", "dev", self.LINK)
        run(*there, "ip", "addr", "add", f"198.18.{end}.1/24", "dev", far)
        run(*there, "ip", "link", "set", far, "up")
        run(*here, "ip", "link", "set", "lo", "up")
        run(*here, "ip", "link", "set", self.LINK, "up")
        run(*here, "ip", "route", "add", "198.18.0.0/16", "via", f"198.18.{end}.1")

    def drop(self, source: int | None, target: int | None) -> None:
        """Drops packets from `source` to `target`; None stands for any node."""
        ends = [("-s", source), ("-d", target)]
        chosen = [word for option, node in ends if node is not None for word in (option, self.host(node))]
        run(*self.enter(self.ROUTER), "iptables", "-w", "-A", "FORWARD", *chosen, "-j", "DROP")

    def drop_between_nodes(self) -> None:
        """Drops the packets on all links between nodes at the same moment."""
        clients = f"to-{self.CLIENTS}"
        run(
            *self.enter(self.ROUTER),
            "iptables",
            "-w",
            "-A",
            "FORWARD",
            "!",
            "-i",
            clients,
            "!",
            "-o",
            clients,
            "-j",
            "DROP",
        )

    def heal(self) -> None:
        run(*self.enter(self.ROUTER), "iptables", "-w", "-F", "FORWARD")

    def remove(self) -> None:
        """Also removes what a killed run left behind. Deleting what does not exist fails, which is harmless."""
        subprocess.run(["ip", "link", "delete", self.LINK], capture_output=True, check=False)
        for name in [self.ROUTER, *map(self.name, NODES)]:
            subprocess.run(["ip", "netns", "delete", name], capture_output=True, check=False)


Network = Loopback | Namespaces


def create_network() -> Network:
    """Separate networks if possible, else the loopback interface."""
    if os.geteuid() != 0 or not all(map(shutil.which, ["ip", "nsenter", "iptables"])):
        print("faults of the network are left out: they need root, ip, nsenter and iptables", file=sys.stderr)
        return Loopback()
    try:
        return Namespaces()
    except subprocess.CalledProcessError as error:
        print(f"faults of the network are left out: {error.cmd}: {error.stderr.strip()}", file=sys.stderr)
        return Loopback()


class Cluster:
    """Three nodes. `program` is the command that starts one, without the path of its configuration."""

    def __init__(self, folder: pathlib.Path, network: Network) -> None:
        self.folder, self.network = folder, network
        self.program: list[str] = []
        # The program after an upgrade.
        self.newer: list[str] = []
        self.running: dict[int, subprocess.Popen[bytes]] = {}
        self.bootstrap = ",".join(f"{network.host(node)}:{PORT + node}" for node in NODES)

    def keys(self, node: int) -> dict[str, object]:
        host = self.network.host
        voters = ",".join(f"{other}@{host(other)}:{PORT + 10 + other}" for other in NODES)
        return {
            "process.roles": "broker,controller",
            "node.id": node,
            "controller.quorum.voters": voters,
            "controller.listener.names": "CONTROLLER",
            "listeners": f"PLAINTEXT://{host(node)}:{PORT + node},CONTROLLER://{host(node)}:{PORT + 10 + node}",
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
            "log.dirs": self.folder / f"node{node}",
            "default.replication.factor": 3,
            "min.insync.replicas": 2,
        }

    def properties(self, node: int) -> pathlib.Path:
        path = self.folder / f"node{node}.properties"
        path.write_text("".join(f"{key}={value}\n" for key, value in self.keys(node).items()))
        return path

    def start(self, node: int) -> None:
        command = [*self.network.within(node), *self.program, str(self.properties(node))]
        environment = {**os.environ, "KAFKA_HEAP_OPTS": "-Xmx1g -Xms1g"}
        with open(self.folder / f"node{node}.log", "ab") as log:
            self.running[node] = subprocess.Popen(command, stdout=log, stderr=log, env=environment)

    def start_all(self) -> None:
        for node in NODES:
            self.start(node)
        until("three nodes", self.is_up)

    def send_signal(self, nodes: Iterable[int], which: signal.Signals) -> None:
        for node in nodes:
            self.running[node].send_signal(which)

    def end(self, nodes: Iterable[int], how: signal.Signals) -> None:
        self.send_signal(nodes, how)
        for node in nodes:
            self.running[node].wait(TIMEOUT)

    def stop(self) -> None:
        self.end(self.running, signal.SIGKILL)

    def ask(self, node: int, api: int, version: int, body: bytes) -> "Response":
        """Sends a request on a connection of its own. Returns the response after its correlation id."""
        head = struct.pack(">hhih", api, version, 0, -1)
        with socket.create_connection((self.network.host(node), PORT + node), timeout=1) as stream:
            stream.sendall(struct.pack(">i", len(head + body)) + head + body)
            with stream.makefile("rb") as answer:
                (length,) = struct.unpack(">i", answer.read(4))
                return Response(answer.read(length)[4:])

    def metadata(self, node: int, topics: list[str] | None) -> tuple[list[int], list[Topic]]:
        """The brokers, and the topics (None: all) with their errors and partitions."""
        asked = struct.pack(">i", -1 if topics is None else len(topics)) + b"".join(map(text, topics or []))
        answer = self.ask(node, METADATA, 7, asked + b"\0")
        answer.numbers("i")
        brokers = answer.array(answer.broker)
        answer.text(), answer.numbers("i")
        return brokers, answer.array(answer.topic)

    def is_up(self) -> bool:
        """Whether there is a controller, and every node knows all brokers."""
        return bool(self.controller()) and all(len(self.metadata(node, [])[0]) == len(NODES) for node in NODES)

    def partitions(self, node: int, topic: str) -> dict[int, Partition]:
        """Partitions of a topic in a node's metadata."""
        _, [(error, found)] = self.metadata(node, [topic])
        if error or not found:
            raise NotReady(f"{topic}: error {error}")
        return found

    def is_in_sync(self, topic: str) -> bool:
        """Whether all replicas are in sync in every node's metadata. That of a node that has just restarted may be old."""
        known = [self.partitions(node, topic).values() for node in NODES]
        return all(len(partition.in_sync) == len(NODES) for one in known for partition in one)

    def led(self, topic: str) -> dict[int, list[int]]:
        """Partitions led by each node."""
        found: dict[int, list[int]] = {node: [] for node in NODES}
        for index, partition in self.partitions(NODES[0], topic).items():
            if partition.leader not in found:
                raise NotReady(f"{topic}: {index} has no leader")
            found[partition.leader].append(index)
        return found

    def epochs(self) -> Epochs:
        _, topics = self.metadata(NODES[0], None)
        return Epochs(sum(one.epoch for _, partitions in topics for one in partitions.values()), self.quorum()[1])

    def controller(self) -> int:
        """The leader of the quorum. The controller in the metadata of Kafka's brokers is a random broker."""
        return self.quorum()[0]

    def quorum(self) -> tuple[int, int]:
        """Leader and epoch of the metadata quorum."""
        name = b"__cluster_metadata"
        topic = bytes([len(name) + 1]) + name + b"\2" + struct.pack(">i", 0) + b"\0\0"
        answer = self.ask(NODES[0], DESCRIBE_QUORUM, 0, b"\0" + b"\2" + topic + b"\0")
        # Tags of the header, error, topic count, length of the name. After the name: partition count, index, error.
        _, error, _, _ = answer.numbers("bhbb")
        if error:
            raise NotReady(f"the quorum: error {error}")
        answer.at += len(name)
        _, _, _, leader, epoch = answer.numbers("bihii")
        if leader not in NODES:
            raise NotReady("the quorum has no leader")
        return leader, epoch

    def coordinator(self, group: str) -> int:
        answer = self.ask(NODES[0], FIND_COORDINATOR, 1, text(group) + b"\0")
        _, error = answer.numbers("ih")
        answer.text()
        if error:
            raise NotReady(f"the coordinator of {group}: error {error}")
        return answer.numbers("i")[0]


METADATA, FIND_COORDINATOR, DESCRIBE_QUORUM = 3, 10, 55


def text(value: str) -> bytes:
    return struct.pack(">h", len(value)) + value.encode()


class Response:
    """Decodes one field after the other."""

    def __init__(self, data: bytes) -> None:
        self.data, self.at = data, 0

    def numbers(self, form: str) -> tuple[Any, ...]:
        found = struct.unpack_from(f">{form}", self.data, self.at)
        self.at += struct.calcsize(f">{form}")
        return found

    def text(self) -> str:
        (length,) = self.numbers("h")
        self.at += max(length, 0)
        return self.data[self.at - max(length, 0) : self.at].decode()

    def array(self, one: Callable[[], T]) -> list[T]:
        return [one() for _ in range(self.numbers("i")[0])]

    def broker(self) -> int:
        (node,) = self.numbers("i")
        self.text(), self.numbers("i"), self.text()
        return node

    def topic(self) -> Topic:
        (error,) = self.numbers("h")
        self.text(), self.numbers("b")
        return error, dict(self.array(self.partition))

    def partition(self) -> tuple[int, Partition]:
        _, index, leader, epoch = self.numbers("hiii")
        _, in_sync, _ = (self.array(lambda: self.numbers("i")[0]) for _ in range(3))
        return index, Partition(leader, epoch, in_sync)
