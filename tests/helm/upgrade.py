"""Upgrades from the previous release, and evicts pods: under load, with the chart's pauses and with cached names."""

import re
from datetime import datetime
from functools import partial

import kubectl
from load import producing
from processes import until
from release import Build, Release

PAUSE = 45


def assert_runs(release: Release, build: Build) -> None:
    release.await_rollout()
    versions = {kubectl.execute(pod, "drave", "--version") for pod in release.pods()}
    assert versions == {build.version()}, versions
    release.produce()
    release.check_records()


def install_the_previous_release(release: Release) -> None:
    (commit,) = re.findall(r"\((\w+)\)", release.previous.version())
    release.install(release.previous.values() | release.create_tls_secret(), release.chart_of(commit))
    assert_runs(release, release.previous)


def assert_pods_paused(release: Release) -> None:
    pods = release.brokers()
    for earlier, later in (("drave-2", "drave-1"), ("drave-1", "drave-0")):
        (ready,) = (it["lastTransitionTime"] for it in pods[earlier]["status"]["conditions"] if it["type"] == "Ready")
        pause = datetime.fromisoformat(pods[later]["metadata"]["creationTimestamp"]) - datetime.fromisoformat(ready)
        assert pause.total_seconds() >= PAUSE, f"{later} followed {earlier} after {pause}"


def upgrade_under_load(release: Release) -> None:
    before, addresses = release.pods(), release.addresses()
    with producing(release):
        release.apply(release.current.values())
        for pod in ("drave-2", "drave-1", "drave-0"):
            release.await_replacement(pod, before[pod])
        release.await_rollout()
        release.drave("feature upgrade --yes")
    assert not set(release.addresses().values()) & set(addresses.values())
    assert_pods_paused(release)
    assert_runs(release, release.current)


def is_evicted(pod: str) -> bool:
    kubectl.evict(pod)
    return True


def evict_each_pod_under_load(release: Release) -> None:
    """As `kubectl drain` does, this asks until the disruption budget permits it."""
    before = release.pods()
    logs = release.follow_logs(*before)
    with producing(release):
        for pod, uid in before.items():
            until(f"{pod} is evicted", partial(is_evicted, pod))
            release.await_replacement(pod, uid)
        release.await_rollout()
    assert "may be out of sync" not in logs()
    for pod in before:
        assert release.log(pod).count("has accepted this node") <= 2, release.log(pod)


STEPS = [install_the_previous_release, upgrade_under_load, evict_each_pod_under_load]
