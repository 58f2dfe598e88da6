"""The plain manifests, in place of the release."""

import json
import re
import shutil

import kubectl
import manual
from processes import ROOT, run, serve, until
from release import Release


def drave(line: str) -> str:
    return kubectl.execute("drave-0", "/drave", *line.split())


def apply_the_plain_manifests(release: Release) -> None:
    nodes = shutil.copytree(ROOT / "packaging/kubernetes", release.folder / "packaging/kubernetes") / "nodes.yaml"
    # Four pods must fit on a small machine.
    nodes.write_text(nodes.read_text().replace("cpu: 500m", "cpu: 50m"))
    manual.follow(release, manual.INSTALL, "--kustomize")
    release.await_rollout()


def open_the_console_through_a_tunnel(release: Release) -> None:
    _, tunnel = manual.block("console-access.md", "sh", "port-forward").splitlines()
    log = release.folder / "tunnel.log"
    serve(release.cleanup, log, *tunnel.split())
    until("the tunnel listens", lambda: "Forwarding from" in log.read_text())
    ((origin, key),) = re.findall(r"console: (\S+)/console/#key=(\S+)", release.log("drave-0"))
    login = ["--header", f"Origin: {origin}", "--json", json.dumps({"key": key})]
    run("curl", "--fail", *login, f"{origin}/api/v1/session")


def scale_the_plain_manifests(release: Release) -> None:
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


STEPS = [
    apply_the_plain_manifests,
    open_the_console_through_a_tunnel,
    scale_the_plain_manifests,
    delete_the_plain_manifests,
]
