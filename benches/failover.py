"""Compares how node failures affect clients, injecting the same faults into three-node Drave and Apache Kafka clusters.

DRAVE is the binary, KAFKA_HOME an unpacked Apache Kafka. Needs confluent-kafka (librdkafka). As root, with iptables, each
node runs in its own network and can be disconnected; otherwise the network faults are skipped.

During each fault one idempotent producer sends a record per millisecond to PARTITIONS partitions in turn (replication
factor 3, acks=all). A gap is the time between two acknowledgements for one partition. At the end all records are consumed
and compared with the acknowledgements. --clients repeats some of the faults with other client libraries, one at a time
(tests/clients/requirements.txt). The first run injects no fault: it shows the gaps that the clients and the machine cause.
--needless counts the failovers that stalls and pauses cause, with acks=1, instead of injecting faults.
--earlier starts another cluster with an earlier build and performs a rolling upgrade to DRAVE.
Exits with 1 if Drave lost, duplicated or reordered a record, or if its run was cut short; missed targets are only printed.
--trace writes the figures, and the acknowledgements over time around a leader failure, to FILE for `drave-bench`.
"""

import argparse
import collections
import contextlib
import functools
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import failover_clients as clients
import failover_faults
import failover_needless
from failover_faults import BASELINE, FAULTS, TRACED, UPGRADE, Fault, Roles, balance_leaders
from failover_nodes import NODES, Cluster, Epochs, Network, create_network, run, until
from failover_report import Result, tables, verdict

TOPIC, PARTITIONS = "failover", 6
# Output of --trace: bucket size in ms, and seconds before and after the fault.
BUCKET_MS, BEFORE, AFTER = 100, 2, 14


def group_elsewhere(cluster: Cluster, controller: int) -> tuple[str, int]:
    """A group whose coordinator is not the active controller, and that coordinator."""
    for number in range(100):
        group = f"group{number}"
        coordinator = until("a coordinator", functools.partial(cluster.coordinator, group))
        if coordinator != controller:
            return group, coordinator
    sys.exit("the active controller coordinates all groups")


def targets(cluster: Cluster, topic: str, fault: Fault) -> tuple[list[int], list[int], str | None]:
    """The affected nodes, the partitions that they lead, and the group that they coordinate."""
    controller = until("a controller", cluster.controller)
    led = cluster.led(topic)
    group, coordinator = group_elsewhere(cluster, controller) if fault.with_group else (None, None)
    roles = Roles(controller, [node for node in NODES if node != controller], coordinator)
    nodes = fault.targets(roles)
    return nodes, [partition for node in nodes for partition in led[node]], group


class Measurement(NamedTuple):
    """Measurements during one fault."""

    producer: clients.Producer
    led: list[int]
    begun: float
    in_sync: float
    elected: Epochs
    # Until a leader accepted a record of a client that started after the fault, ms.
    new_client: int | None
    group: dict

    def row(self, found: clients.Found) -> dict[str, Any]:
        others = [one for one in range(PARTITIONS) if one not in self.led]
        gaps = {"led": self.producer.gaps.ms(self.led), "elsewhere": self.producer.gaps.ms(others)}
        own = gaps | {"new client": self.new_client, "in sync": round(self.in_sync, 1)} | self.elected._asdict()
        return own | self.producer.verdict(found) | self.group

    def trace(self) -> list[tuple[float, int]]:
        """Buckets as seconds relative to the fault, with the number of acknowledgements in each."""
        counted = collections.Counter(int((one - self.begun) * 1000 // BUCKET_MS) for one in self.producer.times)
        buckets = range(-BEFORE * 1000 // BUCKET_MS, AFTER * 1000 // BUCKET_MS)
        return [(bucket * BUCKET_MS / 1000, counted[bucket]) for bucket in buckets]


def measure_fault(cluster: Cluster, fault: Fault, first: int) -> Measurement:
    balance_leaders(cluster, TOPIC)
    nodes, led, group = targets(cluster, TOPIC, fault)
    producer = clients.Producer(cluster.bootstrap, TOPIC, PARTITIONS, first)
    member = clients.Group(cluster.bootstrap, TOPIC, group) if group else None
    all_clients: list[clients.Producer | clients.Group] = [producer, member] if member else [producer]
    for client in all_clients:
        client.start()
    until("all clients get responses", lambda: all(client.is_working() for client in all_clients))
    time.sleep(BEFORE + 1)
    for client in all_clients:
        client.forget()
    before, begun = cluster.epochs(), time.monotonic()
    new = clients.NewClients(cluster.bootstrap, TOPIC, led[0])
    new.start()
    in_sync = fault.act(cluster, TOPIC, nodes)
    elected = Epochs(*(after - before for before, after in zip(before, until("epochs", cluster.epochs))))
    time.sleep(2)
    for client in all_clients:
        client.end()
    log(fault.what, producer.gaps)
    return Measurement(producer, led, begun, in_sync, elected, new.ms(), member.verdict() if member else {})


def measure_client(cluster: Cluster, client: str, faults: list[Fault]) -> dict[str, Any]:
    """Takes the producer of another client through the faults."""
    other = clients.Other(cluster.bootstrap, client, cluster.folder / client)
    try:
        for fault in faults:
            log(client, fault.what)
            other.await_progress()
            balance_leaders(cluster, other.topic)
            nodes, _, _ = targets(cluster, other.topic, fault)
            other.enter(fault.what)
            fault.act(cluster, other.topic, nodes)
            other.await_progress()
            other.enter("between")
        return other.end()
    finally:
        other.kill()


def log(name: str, what: object) -> None:
    print(f"{time.strftime('%H:%M:%S')} {name}: {what}", file=sys.stderr)


def measure(
    name: str, cluster: Cluster, own: list[Fault], others: dict[str, list[Fault]]
) -> tuple[Result, dict[str, Measurement]]:
    """Takes our producer through its `own` faults, then each client of `others` through its own.

    Stops early if the nodes do not recover. Also returns the measurements by fault.
    """
    log(name, f"three nodes start: {cluster.folder}")
    result = Result({}, {}, [])
    measured: dict[str, Measurement] = {}
    cluster.start_all()
    clients.create(cluster.bootstrap, TOPIC, PARTITIONS)
    try:
        for fault in own:
            log(name, fault.what)
            first = max((one.producer.next for one in measured.values()), default=0)
            measured[fault.what] = measure_fault(cluster, fault, first)
        for client, faults in others.items():
            result.others[client] = measure_client(cluster, client, faults)
    except (TimeoutError, subprocess.TimeoutExpired) as error:
        log(name, error)
        result.errors.append(str(error))
    found = clients.Found(cluster.bootstrap, TOPIC, PARTITIONS)
    result.rows.update({what: one.row(found) for what, one in measured.items()})
    return result, measured


def kafka_program(home: pathlib.Path, cluster: Cluster) -> list[str]:
    """Formats the directories; returns the command that starts a node."""
    tool = home / "bin" / "kafka-storage.sh"
    cluster_id = run(tool, "random-uuid").split()[-1]
    for node in NODES:
        run(tool, "format", "-t", cluster_id, "-c", cluster.properties(node))
    return [str(home / "bin" / "kafka-server-start.sh")]


def write_trace(given: argparse.Namespace, results: dict[str, Result], traces: dict[str, Any]) -> None:
    figures = {"version": run(given.drave, "--version").strip(), "figures": {it: results[it].rows for it in results}}
    plot = {"mishap": TRACED.what, "bucket_ms": BUCKET_MS, "systems": traces}
    given.trace.write_text(json.dumps(figures | plot) + "\n")


def is_chosen(fault: Fault, only: list[str] | None) -> bool:
    return not only or fault.what.startswith(tuple(only))


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("drave", metavar="DRAVE")
    parser.add_argument("kafka", metavar="KAFKA_HOME", nargs="?", type=pathlib.Path)
    parser.add_argument("--trace", metavar="FILE", type=pathlib.Path)
    parser.add_argument("--only", metavar="NAME", action="append", help="prefix of a fault name; may be repeated")
    parser.add_argument(
        "--clients", nargs="*", choices=clients.OTHERS, default=[], help="additional client libraries to produce with"
    )
    parser.add_argument(
        "--socket-timeout",
        metavar="MS",
        type=int,
        default=clients.socket_timeout_ms,
        help="socket.timeout.ms of librdkafka",
    )
    parser.add_argument(
        "--harmless-time",
        metavar="SECONDS",
        type=int,
        default=failover_faults.harmless_time,
        help="duration of the faults that should not cause a leader change",
    )
    parser.add_argument("--needless", action="store_true", help="measure needless failovers instead")
    parser.add_argument("--earlier", metavar="PATH", help="earlier Drave binary to start a rolling upgrade from")
    parser.add_argument(
        "--keep", metavar="DIRECTORY", type=pathlib.Path, help="keep the nodes' logs and data in this directory"
    )
    given = parser.parse_args()
    given.faults = [one for one in FAULTS if one is BASELINE or is_chosen(one, given.only)]
    all_names = [one.what for one in [*FAULTS, UPGRADE]]
    for start in given.only or []:
        if not any(name.startswith(start) for name in all_names):
            parser.error(f"no fault begins with {start!r}; known faults: " + "; ".join(all_names))
    if given.trace and TRACED not in given.faults:
        parser.error(f"--trace needs the fault {TRACED.what!r}")
    return given


@contextlib.contextmanager
def three_nodes(
    given: argparse.Namespace, network: Network, program: Callable[[Cluster], list[str]]
) -> Iterator[Cluster]:
    """A cluster in a folder of its own, not started yet. `program` returns the command that starts a node."""
    if given.keep:
        given.keep.mkdir(parents=True, exist_ok=True)
    folder = pathlib.Path(tempfile.mkdtemp(prefix="failover-", dir=given.keep))
    cluster = Cluster(folder, network)
    cluster.program = program(cluster)
    try:
        yield cluster
    finally:
        cluster.stop()
    if not given.keep:
        shutil.rmtree(folder)


def programs(given: argparse.Namespace) -> dict[str, Callable[[Cluster], list[str]]]:
    systems: dict[str, Callable[[Cluster], list[str]]] = {"Drave": lambda cluster: [given.drave]}
    if given.kafka:
        os.environ["DRAVE_KAFKA_HOME"] = str(given.kafka)
        systems["Apache Kafka"] = lambda cluster: kafka_program(given.kafka, cluster)
    return systems


def needless_failovers(given: argparse.Namespace, network: Network) -> None:
    costs: dict[str, dict[str, failover_needless.Cost]] = collections.defaultdict(dict)
    schedule = [one for one in failover_needless.SCHEDULE if network.can_cut or one.act is not failover_needless.stall]
    for name, program in programs(given).items():
        for hiccups in schedule:
            with three_nodes(given, network, program) as cluster:
                log(name, f"{hiccups.what}: {cluster.folder}")
                costs[name][hiccups.what] = failover_needless.measure(cluster, hiccups)
    failover_needless.table(costs)


def all_systems(given: argparse.Namespace, network: Network) -> tuple[dict[str, Result], dict[str, Any]]:
    """Results and traces of all systems."""
    results, traces = {}, {}
    others = {client: [one for one in given.faults if one.for_all] for client in given.clients}
    for name, program in programs(given).items():
        with three_nodes(given, network, program) as cluster:
            results[name], measured = measure(name, cluster, given.faults, others)
        if TRACED.what in measured:
            traces[name] = measured[TRACED.what].trace()
    return results, traces


def upgrade(given: argparse.Namespace, network: Network, result: Result) -> None:
    """Adds the result of an upgrade. Nodes are not downgraded, so each client gets new ones."""
    for own, others in [([UPGRADE], {}), *(([], {client: [UPGRADE]}) for client in given.clients)]:
        with three_nodes(given, network, lambda cluster: [given.earlier]) as cluster:
            cluster.newer = [given.drave]
            result.add(measure("Drave, an earlier build", cluster, own, others)[0])


def main() -> None:
    given = arguments()
    clients.socket_timeout_ms = given.socket_timeout
    failover_faults.harmless_time = given.harmless_time
    # Exits as after Ctrl-C, so that everything is cleaned up.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    network = create_network()
    try:
        if given.needless:
            return needless_failovers(given, network)
        given.faults = [one for one in given.faults if network.can_cut or not one.cuts]
        results, traces = all_systems(given, network)
        if given.earlier and is_chosen(UPGRADE, given.only):
            upgrade(given, network, results["Drave"])
    finally:
        network.remove()
    tables(results)
    if given.trace:
        write_trace(given, results, traces)
    sys.exit(0 if verdict(results["Drave"]) else 1)


if __name__ == "__main__":
    main()
