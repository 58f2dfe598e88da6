"""Upgrades the chart and the image of the previous release, with TLS, and rolls both back."""

import os
import re

from processes import ROOT, attempt, certificate, run, until
from release import Release
from security import create_secret, issue_certificate


def image(release: Release, tag: str) -> dict[str, dict[str, str]]:
    return {"image": {"repository": release.runner.name, "tag": tag}}


def previous_binary() -> str:
    return os.environ["DRAVE_RELEASED"].split(":")[-1]


def assert_healthy(release: Release, binary: str) -> None:
    release.await_rollout()
    versions = {run("kubectl", "exec", pod, "--", "drave", "--version") for pod in release.pods()}
    assert versions == {run(binary, "--version")}, versions
    release.produce()
    release.check_records()


def install_the_previous_release(release: Release) -> None:
    name = release.runner.name
    release.api.cleanup.callback(attempt, "docker", "rmi", f"{name}:previous", f"{name}:previous-static")
    run(ROOT / "packaging/images.sh", previous_binary(), name, "previous")
    (commit,) = re.findall(r"\((\w+)\)", run(previous_binary(), "--version"))
    ca, _ = certificate(release.api.folder / "ca", "DNS:ca")
    create_secret(release, "old-tls", issue_certificate(release) | {"ca.crt": ca.read_text()})
    values = image(release, "previous") | {"tls": {"existingSecret": "old-tls"}}
    release.apply(values, "--wait", chart=release.chart_of(commit))
    release.drave("ready --nodes 3 --wait 2m")
    release.drave("topic create orders --partitions 6")
    assert_healthy(release, previous_binary())


def upgrade_only_the_chart(release: Release) -> None:
    """A container that restarts during the update runs the new scripts with its old settings."""
    before = release.pods()
    release.runner.unschedulable.add("drave-2")
    # The annotation replaces the pods even if the two charts render the same ones.
    release.apply({"minReadySeconds": 0, "podAnnotations": {"chart": "new"}})
    until("pod 2 is replaced", lambda: release.pods().get("drave-2") not in (None, before["drave-2"]))
    old_pod = release.runner.workers[before["drave-0"]]
    run("docker", "kill", "--signal=TERM", old_pod.container)
    until("pod 0 serves again", lambda: old_pod.log.read_text().count("ready on") == 2)
    release.runner.unschedulable.clear()
    assert_healthy(release, previous_binary())


def upgrade_the_image(release: Release) -> None:
    release.apply(image(release, "latest"))
    assert_healthy(release, str(release.api.folder / "drave"))


def roll_back_the_image(release: Release) -> None:
    release.apply(image(release, "previous"))
    assert_healthy(release, previous_binary())


def roll_back_the_chart(release: Release) -> None:
    run("helm", "rollback", "drave", "1")
    assert_healthy(release, previous_binary())
    release.purge()


STEPS = [
    install_the_previous_release,
    upgrade_only_the_chart,
    upgrade_the_image,
    roll_back_the_image,
    roll_back_the_chart,
]
