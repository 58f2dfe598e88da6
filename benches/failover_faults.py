"""Faults: what happens to which nodes, and how long clients may notice it."""

import signal
import time
from collections.abc import Callable
from typing import NamedTuple

import failover_clients as clients
from failover_load import all_busy
from failover_nodes import NODES, Cluster, Namespaces, until

# Seconds. Kafka's default session timeout for brokers is 9 s.
PAUSE, DOWNTIME = 15, 12
FREEZE = 0.2
# Seconds for which no leader should change, whatever happens.
harmless_time = 30


# Each fault affects some nodes, ends, and waits for a full ISR. It returns the seconds that this took.


def await_in_sync(cluster: Cluster, topic: str) -> float:
    begun = time.monotonic()
    until("a full ISR", lambda: cluster.is_in_sync(topic))
    return time.monotonic() - begun


def balance_leaders(cluster: Cluster, topic: str) -> None:
    """Elects the preferred leaders, so that every node leads the same number of partitions."""
    await_in_sync(cluster, topic)
    clients.elect_preferred(cluster.bootstrap)
    until("balanced leaders", lambda: len({len(led) for led in cluster.led(topic).values()}) == 1)


def nothing(cluster: Cluster, topic: str, nodes: list[int]) -> float:
    time.sleep(10)
    return await_in_sync(cluster, topic)


def all_is_busy(cluster: Cluster, topic: str, nodes: list[int]) -> float:
    with all_busy(cluster.folder):
        time.sleep(harmless_time)
    return await_in_sync(cluster, topic)


def frozen_often(cluster: Cluster, topic: str, nodes: list[int]) -> float:
    end = time.monotonic() + harmless_time
    while time.monotonic() < end:
        for node in nodes:
            cluster.send_signal([node], signal.SIGSTOP)
            time.sleep(FREEZE)
            cluster.send_signal([node], signal.SIGCONT)
            time.sleep(FREEZE)
    return await_in_sync(cluster, topic)


def killed(cluster: Cluster, topic: str, nodes: list[int], away: float = DOWNTIME) -> float:
    cluster.end(nodes, signal.SIGKILL)
    time.sleep(away)
    for node in nodes:
        cluster.start(node)
    return await_in_sync(cluster, topic)


def killed_at_once(cluster: Cluster, topic: str, nodes: list[int]) -> float:
    return killed(cluster, topic, nodes, away=0)


def paused(cluster: Cluster, topic: str, nodes: list[int]) -> float:
    cluster.send_signal(nodes, signal.SIGSTOP)
    time.sleep(PAUSE)
    cluster.send_signal(nodes, signal.SIGCONT)
    return await_in_sync(cluster, topic)


def restarted(cluster: Cluster, topic: str, nodes: list[int]) -> float:
    longest = 0.0
    for node in nodes:
        cluster.end([node], signal.SIGTERM)
        cluster.start(node)
        longest = max(longest, await_in_sync(cluster, topic))
        time.sleep(1)
    return longest


def upgraded(cluster: Cluster, topic: str, nodes: list[int]) -> float:
    cluster.program = cluster.newer
    return restarted(cluster, topic, nodes)


def cut(links: Callable[..., list[tuple[int | None, int | None]]]) -> Callable[..., float]:
    """A fault that drops all packets on some links, given as pairs of source and target (None: any node)."""

    def act(cluster: Cluster, topic: str, nodes: list[int]) -> float:
        assert isinstance(cluster.network, Namespaces), "this network cannot drop packets"
        for source, target in links(*nodes):
            cluster.network.drop(source, target)
        time.sleep(PAUSE)
        cluster.network.heal()
        return await_in_sync(cluster, topic)

    return act


class Roles(NamedTuple):
    """Roles of the nodes before a fault. The other nodes lead partitions, but not the quorum."""

    controller: int
    others: list[int]
    coordinator: int | None


class Fault(NamedTuple):
    what: str
    targets: Callable[[Roles], list[int]]
    act: Callable
    # Maximum gap that is aimed at, ms.
    gap: int | None = None
    cuts: bool = False
    with_group: bool = False
    # Whether the producers of other clients take part.
    for_all: bool = False
    # Whether no leader should change.
    is_harmless: bool = False


def a_leader(roles: Roles) -> list[int]:
    return roles.others[:1]


def the_controller(roles: Roles) -> list[int]:
    return [roles.controller]


def the_coordinator(roles: Roles) -> list[int]:
    assert roles.coordinator is not None, "there is no group"
    return [roles.coordinator]


def all_nodes(roles: Roles) -> list[int]:
    return list(NODES)


# Gaps caused by the clients themselves and by a busy machine. All others must be compared with these.
BASELINE = Fault("nothing", a_leader, nothing, for_all=True, is_harmless=True)
TRACED = Fault("a leader killed", a_leader, killed, gap=1000, for_all=True)
UPGRADE = Fault("each upgraded in turn (SIGTERM)", all_nodes, upgraded, gap=200, for_all=True)
FAULTS = [
    BASELINE,
    Fault("cores and disk busy", a_leader, all_is_busy, for_all=True, is_harmless=True),
    Fault("each frozen for 0.2 s, again and again", all_nodes, frozen_often, is_harmless=True),
    TRACED,
    Fault("the controller killed", the_controller, killed, gap=1000, for_all=True),
    Fault("a group's coordinator killed", the_coordinator, killed, gap=1000, with_group=True),
    Fault("two killed, started at once", lambda roles: [roles.controller, roles.others[0]], killed_at_once),
    Fault("all killed, started at once", all_nodes, killed_at_once),
    Fault("a leader stands still", a_leader, paused, gap=3000),
    Fault("the controller stands still", the_controller, paused, gap=3000),
    Fault("a leader cut off", a_leader, cut(lambda one: [(one, None), (None, one)]), gap=3000, cuts=True),
    Fault("a leader's packets lost", a_leader, cut(lambda one: [(one, None)]), gap=3000, cuts=True),
    Fault("packets to a leader lost", a_leader, cut(lambda one: [(None, one)]), gap=3000, cuts=True),
    Fault(
        "two cut from each other",
        lambda roles: roles.others,
        cut(lambda one, two: [(one, two), (two, one)]),
        gap=3000,
        cuts=True,
    ),
    Fault("each restarted in turn (SIGTERM)", all_nodes, restarted, gap=200, for_all=True),
]
