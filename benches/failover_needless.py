"""Needless failovers: what a fixed schedule of stalls and pauses costs although no node fails."""

import signal
import time
from collections.abc import Callable
from typing import NamedTuple

import failover_clients as clients
from failover_faults import await_in_sync, balance_leaders
from failover_nodes import NODES, Cluster, Namespaces, until
from failover_report import head, line

TOPIC, PARTITIONS = "hiccups", 6
# Seconds after each hiccup in which its consequences show.
CALM = 4


def stall(cluster: Cluster, node: int, seconds: float) -> None:
    assert isinstance(cluster.network, Namespaces), "this network cannot drop packets"
    cluster.network.drop_between_nodes()
    time.sleep(seconds)
    cluster.network.heal()


def pause(cluster: Cluster, node: int, seconds: float) -> None:
    cluster.send_signal([node], signal.SIGSTOP)
    time.sleep(seconds)
    cluster.send_signal([node], signal.SIGCONT)


class Hiccups(NamedTuple):
    what: str
    act: Callable[[Cluster, int, float], None]
    seconds: list[float]
    # Whether they hit the node that is the active controller at their beginning.
    hits_controller: bool = False


SCHEDULE = [
    Hiccups("all links stand still for 0.5, 1, 2 and 3 s, twice each", stall, [0.5, 1, 2, 3] * 2),
    Hiccups("a leader pauses for 0.6 s, twelve times", pause, [0.6] * 12),
    Hiccups("the controller's node pauses for 0.6 s, twelve times", pause, [0.6] * 12, hits_controller=True),
]


class Cost(NamedTuple):
    fencings: int
    leader_changes: int
    controller_changes: int
    acknowledged: int
    lost: int


def leader_epochs(cluster: Cluster) -> dict[int, int]:
    return {index: partition.epoch for index, partition in cluster.partitions(NODES[0], TOPIC).items()}


def measure(cluster: Cluster, hiccups: Hiccups) -> Cost:
    """Needs a new cluster, because timeouts learn from pauses.

    A node counts as fenced if all its partitions have a new leader epoch.
    """
    cluster.start_all()
    clients.create(cluster.bootstrap, TOPIC, PARTITIONS)
    controller = until("a controller", cluster.controller)
    node = controller if hiccups.hits_controller else min(set(NODES) - {controller})
    producer = clients.Producer(cluster.bootstrap, TOPIC, PARTITIONS, 0, clients.LEADER_ONLY)
    producer.start()
    until("the producer gets responses", producer.is_working)
    fencings = leader_changes = 0
    term = until("a controller", cluster.quorum)[1]
    for seconds in hiccups.seconds:
        balance_leaders(cluster, TOPIC)
        time.sleep(1)
        led, before = cluster.led(TOPIC), leader_epochs(cluster)
        hiccups.act(cluster, node, seconds)
        time.sleep(CALM)
        await_in_sync(cluster, TOPIC)
        after = leader_epochs(cluster)
        fencings += sum(all(after[one] > before[one] for one in partitions) for partitions in led.values())
        leader_changes += sum(after.values()) - sum(before.values())
    producer.end()
    records = producer.verdict(clients.Found(cluster.bootstrap, TOPIC, PARTITIONS))
    elections = until("a controller", cluster.quorum)[1] - term
    return Cost(fencings, leader_changes, elections, records["acknowledged"], records["lost"])


def table(costs: dict[str, dict[str, Cost]]) -> None:
    """`costs` are by system and hiccups."""
    head(["hiccups", "system", "fencings", "leader changes", "controller elections", "acknowledged", "lost"])
    for hiccups in SCHEDULE:
        for system, own in costs.items():
            if hiccups.what in own:
                line([hiccups.what, system, *own[hiccups.what]])
