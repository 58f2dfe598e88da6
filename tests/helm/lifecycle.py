"""Installs, updates and scales a release. Each step continues from the previous one."""

import json
from datetime import datetime

from control_plane import ZONES
from processes import refused, run, until
from release import Release


def install(release: Release) -> None:
    run("kubectl", "label", "namespace", "default", "pod-security.kubernetes.io/enforce=restricted")
    release.apply({"minReadySeconds": 0}, "--wait")
    release.drave("ready --nodes 3 --wait 2m --bootstrap drave:9092")
    run("kubectl", "exec", "drave-0", "--", "drave", "topic", "create", "orders", "--partitions=6")
    for _ in range(6):
        release.produce()
    assert release.nodes("rack") == ZONES, release.nodes("rack")
    release.check_records()


def evict(pod: str) -> None:
    eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
    run("kubectl", "create", f"--raw=/api/v1/namespaces/default/pods/{pod}/eviction", "--filename=-", stdin=eviction)


def update_while_a_pod_is_down(release: Release) -> None:
    before = release.pods()
    release.runner.unschedulable.add("drave-0")
    run("kubectl", "delete", "pod", "drave-0")
    until("node 0 is fenced", lambda: release.nodes("state")[0] == "fenced")
    refused("disruption budget", evict, "drave-1")
    config = release.values["config"] | {"log.retention.bytes": 10_000_000_000}
    release.apply({"config": config, "racks": {"source": "nodes"}})
    until("pod 2 waits", lambda: "voter 0 is down; 6 partitions are under-replicated" in release.log("drave-2"))
    release.produce()
    assert release.pods()["drave-2"] == before["drave-2"]
    release.runner.unschedulable.clear()
    release.await_rollout()
    assert not release.pods().items() & before.items()
    assert not any("may be out of sync" in release.runner.workers[uid].log.read_text() for uid in before.values())
    assert "10000000000" in release.drave("config show node 0 -o json")
    release.check_records()
    assert release.nodes("rack") == ZONES


def restart_with_new_addresses(release: Release) -> None:
    addresses, pause = release.addresses(), 10
    release.apply({"minReadySeconds": pause, "podAnnotations": {"restarted": "once"}})
    release.await_rollout()
    assert not set(release.addresses().values()) & set(addresses.values())
    pods = [release.api.get("default", f"pods/drave-{number}") for number in range(3)]
    for earlier, later in ((2, 1), (1, 0)):
        ready = datetime.fromisoformat(pods[earlier]["status"]["conditions"][0]["lastTransitionTime"])
        created = datetime.fromisoformat(pods[later]["metadata"]["creationTimestamp"])
        assert (created - ready).total_seconds() >= pause, f"pod {later} did not wait for pod {earlier}"
    release.apply({"minReadySeconds": 0})
    release.produce()
    release.check_records()


def roll_back_a_bad_setting(release: Release) -> None:
    before = release.pods()
    release.apply({}, "--set=config.min.insync.replicas=two")
    until("pod 2 fails", lambda: "two" in release.log("drave-2").partition("min.insync.replicas")[2])
    release.produce()
    run("helm", "rollback", "drave")
    release.await_rollout()
    assert {name for name, _ in release.pods().items() - before.items()} == {"drave-2"}


def undo_a_failed_scale_up(release: Release) -> None:
    release.runner.unschedulable.add("drave-3")
    for undo in (lambda: run("helm", "rollback", "drave"), lambda: release.scale(3)):
        refused("not ready", release.apply, {"replicas": 4}, "--wait", "--timeout=3s")
        undo()
        release.await_rollout()
        until("three pods remain", lambda: len(release.pods()) == 3)
    release.runner.unschedulable.clear()


def scale_up(release: Release) -> None:
    before = release.pods()
    release.scale(4)
    until("the new broker fills", lambda: release.nodes("partitions") == [3, 6, 6, 3])
    assert before.items() < release.pods().items()
    assert "process.roles=broker\n" in run("kubectl", "exec", "drave-3", "--", "cat", "/tmp/server.properties")


def refuse_to_remove_undrained_brokers(release: Release) -> None:
    before = release.pods()
    refused("kubectl --namespace default exec drave-0 -- drave node drain 3 --yes", release.scale, 3)
    run("kubectl", "delete", "statefulset", "drave", "--cascade=orphan")
    refused("broker 3 still hosts replicas: 3", release.scale, 3)
    release.scale(4)
    assert before.items() < release.pods().items()


def recover_an_undrained_pod(release: Release) -> None:
    identity = ["kubectl", "exec", "drave-3", "--", "grep", "directory.id", "/var/lib/kafka/data/logs/meta.properties"]
    before = run(*identity)
    release.apply({"replicas": 3}, "--no-hooks")
    release.await_rollout()
    refused("still hosts", release.drave, "node remove 3")
    release.produce()
    release.scale(4)
    assert run(*identity) == before
    release.check_records()


def drain_and_scale_down(release: Release) -> None:
    release.scale(5)
    drain = "partition balance --without 3 --without 4 --yes"
    refused(drain, release.scale, 3)
    release.drave(drain)
    assert "drave node remove 4" in release.scale(3)
    release.drave("node remove 3")
    release.drave("node remove 4")
    until("three pods remain", lambda: len(release.pods()) == 3)
    until("three brokers remain", lambda: release.nodes("partitions") == [6, 6, 6])
    release.check_records()


def change_the_volume_size(release: Release) -> None:
    before, larger = release.pods(), {"persistence": {"size": "20Gi"}}
    refused("--cascade=orphan", release.apply, larger)
    run("kubectl", "delete", "statefulset", "drave", "--cascade=orphan")
    release.apply(larger)
    release.await_rollout()
    assert release.pods() == before


def stop_all_pods(release: Release) -> None:
    """The hooks start one after another. Until the last one does, this looks like an update while a pod is down."""
    before = release.pods()
    release.runner.delayed = {"drave-0", "drave-1"}
    run("kubectl", "scale", "statefulset/drave", "--replicas=0")
    until("pod 2 is gone", lambda: "drave-2" not in release.pods())
    release.runner.delayed = {"drave-0"}
    until("pod 1 waits", lambda: "voter 2 is down" in release.log("drave-1"))
    release.produce()
    release.runner.delayed = set()
    until("the pods are gone", lambda: not release.pods())
    assert any("all voters are terminating" in release.runner.workers[uid].log.read_text() for uid in before.values())
    run("kubectl", "scale", "statefulset/drave", "--replicas=3")
    release.await_rollout()
    release.check_records()


STEPS = [
    install,
    update_while_a_pod_is_down,
    restart_with_new_addresses,
    roll_back_a_bad_setting,
    undo_a_failed_scale_up,
    scale_up,
    refuse_to_remove_undrained_brokers,
    recover_an_undrained_pod,
    drain_and_scale_down,
    change_the_volume_size,
    stop_all_pods,
]
