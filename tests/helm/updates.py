"""Installs a release, changes its settings, and stops its pods."""

import kubectl
import removal
from cluster import kubelet, node
from processes import attempt, refused, run, until
from release import Release, run_advice


def install(release: Release) -> None:
    release.install({"minReadySeconds": 0})
    release.drave("ready --nodes 3 --wait 2m --bootstrap drave:9092")
    assert release.nodes("rack") == [kubelet.ZONE] * 3, release.nodes("rack")
    release.check_records()


def zombies_after(pod: str, processes: int) -> set[str]:
    """The zombies of a pod, once it has started this many further processes."""

    def next_id() -> int:
        return int(kubectl.execute(pod, "bash", "-c", "echo $$"))

    first = next_id()
    until(f"{pod} has started {processes} processes", lambda: next_id() > first + processes)
    rows = map(str.split, kubectl.execute(pod, "ps", "-o", "pid,stat").splitlines())
    return {process for process, state in rows if state.startswith("Z")}


def keep_the_quorum_while_a_pod_is_down(release: Release) -> None:
    run("kubectl", "cordon", node.NAME)
    run("kubectl", "delete", "pod", "drave-0")
    until("node 0 is fenced", lambda: release.nodes("state")[0] == "fenced")
    refused("disruption budget", kubectl.evict, "drave-1")
    before = release.pods()
    release.configure({"log.retention.bytes": 10_000_000_000})
    until("pod 2 waits", lambda: "voter 0 is down; 6 partitions are under-replicated" in release.log("drave-2"))
    release.produce()
    assert release.pods()["drave-2"] == before["drave-2"]


def wait_without_leaving_zombies(release: Release) -> None:
    # Any process is a zombie for a moment.
    lasting = zombies_after("drave-2", 100) & zombies_after("drave-2", 100)
    assert not lasting, f"the preStop hook has left {len(lasting)} zombies"
    assert "pre-stop: stopping" not in release.log("drave-2")


def finish_the_update_once_the_pod_is_back(release: Release) -> None:
    before, logs = release.pods(), release.follow_logs("drave-1", "drave-2")
    run("kubectl", "uncordon", node.NAME)
    release.await_rollout()
    assert not release.pods().items() & before.items()
    assert "may be out of sync" not in logs()
    assert "10000000000" in release.drave("config show node 0 -o json")
    release.check_records()


def roll_back_a_bad_setting(release: Release) -> None:
    before = release.pods()
    release.apply({}, "--set=config.min.insync.replicas=two")
    until("pod 2 fails", lambda: 'invalid value "two" for min.insync.replicas' in release.log("drave-2"))
    release.produce()
    run("helm", "rollback", "drave")
    release.await_rollout()
    assert {name for name, _ in release.pods().items() - before.items()} == {"drave-2"}


def change_the_minimum_of_in_sync_replicas(release: Release) -> None:
    before, stricter = release.pods(), {"min.insync.replicas": 3}
    refusal = refused("the cluster's min.insync.replicas is 2", release.configure, stricter)
    assert release.pods() == before and kubectl.get("statefulset/drave")["status"]["updatedReplicas"] == 3
    run_advice(refusal)
    release.configure(stricter)
    release.await_rollout()
    assert "min.insync.replicas\t3" in release.drave("config show topic orders --all")

    run("kubectl", "delete", "statefulset", "drave", "--cascade=orphan")
    refused("the cluster's min.insync.replicas is 3", release.configure, {"min.insync.replicas": 2})


def read_racks_from_the_nodes(release: Release) -> None:
    """The cluster's minimum differs from the values again, which does not concern an upgrade that leaves it alone."""
    release.drave("config set node default min.insync.replicas=2")
    kubectl.create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "another", "labels": {"row": "first"}}})
    run("kubectl", "label", "node", node.NAME, "row=second")
    release.apply({"racks": {"source": "nodes", "label": "row"}})
    release.await_rollout()
    assert release.nodes("rack") == ["second"] * 3, release.nodes("rack")
    assert "min.insync.replicas\t2" in release.drave("config show node default")
    run("kubectl", "delete", "node", "another")


def stop_all_pods(release: Release) -> None:
    """Until the last pod terminates, this looks like an update while a pod is down."""
    logs = release.follow_logs("drave-0", "drave-1")
    with kubectl.cordoned(node.NAME):
        run("kubectl", "delete", "pod", "drave-2")
        run("kubectl", "delete", "pod", "drave-1", "--wait=false")
        until("pod 1 waits", lambda: "voter 2 is down" in release.log("drave-1"))
        release.produce()
        run("kubectl", "scale", "statefulset/drave", "--replicas=0")
        until("the pods are gone", lambda: not release.pods())
    assert "all voters are terminating" in logs()
    run("kubectl", "scale", "statefulset/drave", "--replicas=3")
    release.await_rollout()
    release.check_records()


def uninstall_while_a_pod_is_down(release: Release) -> None:
    """The other pods still reach each other, and would wait for it."""
    logs = release.follow_logs("drave-0", "drave-1")
    with kubectl.cordoned(node.NAME):
        run("kubectl", "delete", "pod", "drave-2")
        # Helm deletes the Service first too, but the pods can begin to stop before its name is gone.
        run("kubectl", "delete", "service", "drave-nodes")
        lookup = ["busybox", "nslookup", f"drave-nodes.{release.namespace}.svc.cluster.local"]
        until("the name is gone", lambda: "NXDOMAIN" in attempt("kubectl", "exec", "drave-0", "--", *lookup).stdout)
        removal.uninstall(release)
    assert logs().count("stopping, because the release is uninstalled") == 2


STEPS = [
    install,
    keep_the_quorum_while_a_pod_is_down,
    wait_without_leaving_zombies,
    finish_the_update_once_the_pod_is_back,
    roll_back_a_bad_setting,
    change_the_minimum_of_in_sync_replicas,
    read_racks_from_the_nodes,
    stop_all_pods,
    uninstall_while_a_pod_is_down,
    removal.delete_the_volumes_and_the_namespace,
]
