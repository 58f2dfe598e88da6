"""The plain manifests, in place of the release."""

import kubectl
from processes import ROOT, run, until
from release import Release


def drave(line: str) -> str:
    return kubectl.execute("drave-0", "/drave", *line.split())


def scale_the_plain_manifests(release: Release) -> None:
    text = run("kubectl", "kustomize", ROOT / "packaging/kubernetes")
    # Four pods must fit on a small machine.
    run("kubectl", "apply", "--filename=-", stdin=text.replace("cpu: 500m", "cpu: 50m"))
    release.await_rollout()
    run("kubectl", "scale", "statefulset/drave", "--replicas=4")
    until("the new pod votes", lambda: "added to the voters" in release.log("drave-3"))
    drave("ready --nodes 4 --wait 2m")
    drave("topic create orders --partitions 4")
    drave("node drain 3 --yes")
    run("kubectl", "scale", "statefulset/drave", "--replicas=3")
    release.await_rollout()
    drave("node remove 3")
    drave("ready --in-sync --wait 2m")
    assert [row.split()[0] for row in drave("node list").splitlines()] == ["0", "1", "2"]


def delete_the_plain_manifests(_: Release) -> None:
    run("kubectl", "delete", "--kustomize", ROOT / "packaging/kubernetes", "--cascade=foreground")
    assert not kubectl.get("pods")["items"]


STEPS = [scale_the_plain_manifests, delete_the_plain_manifests]
