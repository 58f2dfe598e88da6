"""The plain manifests, in place of the release."""

from processes import ROOT, run, until
from release import Release


def drave(line: str) -> str:
    return run("kubectl", "exec", "drave-0", "--", "/drave", *line.split())


def scale_the_plain_manifests(release: Release) -> None:
    run("kubectl", "delete", "pvc", "--selector=app.kubernetes.io/instance=drave")
    text = run("kubectl", "kustomize", ROOT / "packaging/kubernetes")
    run("kubectl", "apply", "--filename=-", stdin=text.replace("image: drave:", f"image: {release.runner.name}:"))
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


STEPS = [scale_the_plain_manifests]
