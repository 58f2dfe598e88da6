"""Adds and removes brokers, and changes their volumes."""

import kubectl
from processes import refused, run, until
from release import Release, run_advice


def install(release: Release) -> None:
    release.install({"minReadySeconds": 0})
    assert release.nodes("partitions") == [6, 6, 6]


def undo_a_failed_scale_up(release: Release) -> None:
    before = release.pods()
    spec = {"storageClassName": "none", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data-drave-3"}, "spec": spec}
    kubectl.create(claim)
    for undo in (lambda: run("helm", "rollback", "drave"), lambda: release.scale(3)):
        refused("not ready", release.apply, {"replicas": 4}, "--wait", "--timeout=10s")
        undo()
        release.await_rollout()
        until("the three pods remain", lambda: release.pods() == before)
    run("kubectl", "delete", "pvc", "data-drave-3")


def scale_up(release: Release) -> None:
    before = release.pods()
    release.scale(4)
    until("the new broker fills", lambda: sorted(release.nodes("partitions")) == [4, 4, 5, 5])
    assert before.items() < release.pods().items()
    assert "process.roles=broker\n" in kubectl.execute("drave-3", "cat", "/tmp/server.properties")


def refuse_to_remove_undrained_brokers(release: Release) -> None:
    before = release.pods()
    refused(f"kubectl --namespace {release.namespace} exec drave-0 -- drave node drain 3 --yes", release.scale, 3)
    run("kubectl", "delete", "statefulset", "drave", "--cascade=orphan")
    refused(f"broker 3 still hosts replicas: {release.nodes('partitions')[3]}", release.scale, 3)
    release.scale(4)
    assert release.pods() == before


def recover_an_undrained_pod(release: Release) -> None:
    identity = ["drave-3", "grep", "directory.id", "/var/lib/kafka/data/logs/meta.properties"]
    before = kubectl.execute(*identity)
    release.apply({"replicas": 3}, "--no-hooks")
    release.await_rollout()
    refused("still hosts", release.drave, "node remove 3")
    release.produce()
    release.scale(4)
    assert kubectl.execute(*identity) == before
    release.check_records()


def drain_and_scale_down(release: Release) -> None:
    release.scale(5)
    run_advice(refused("partition balance --without 3 --without 4 --yes", release.scale, 3))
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


STEPS = [
    install,
    undo_a_failed_scale_up,
    scale_up,
    refuse_to_remove_undrained_brokers,
    recover_an_undrained_pod,
    drain_and_scale_down,
    change_the_volume_size,
]
