"""Follows the samples of the manual's pages on Kubernetes."""

import os
import re

import kubectl
from processes import ROOT, run
from release import CHART, Release

INSTALL, MAINTENANCE = "kubernetes.md", "kubernetes-maintenance.md"


def block(page: str, language: str, text: str) -> str:
    """The one code block that contains this text."""
    blocks: list[str] = re.findall(rf"(?s)```{language}\n(.*?)```", (ROOT / "docs/operate" / page).read_text())
    (found,) = (it for it in blocks if text in it)
    return found


def follow(release: Release, page: str, text: str) -> str:
    return run("env", "-C", release.folder, "bash", "-ec", block(page, "sh", text).replace("…", "secret"))


def create_the_secrets(release: Release) -> None:
    release.create_tls_secret()
    for kind in ("crt", "key"):
        os.link(release.folder / f"brokers.{kind}", release.folder / f"tls.{kind}")
    follow(release, INSTALL, "drave-tls")
    follow(release, INSTALL, "drave-sqs")
    kubectl.create_secret("drave-backup", {"key": run("openssl", "rand", "-hex", "32")})


def write_the_values(release: Release) -> None:
    (release.folder / "packaging").symlink_to(ROOT / "packaging")
    values = "".join(block(INSTALL, "yaml", text) for text in ("image:", "tls:", "extraEnv:"))
    values = re.sub(r"registry.example.com/drave, tag: [\d.]+", f"drave, tag: {release.current.tag}", values)
    own = "onePodPerNode: false\nminReadySeconds: 0\nresources: {requests: {cpu: 50m, memory: 64Mi}}\nreplicas: 4\n"
    sqs = "sqs: {enabled: true, existingSecret: drave-sqs}\n"
    (release.folder / "values.yaml").write_text(values + own + sqs)


def validate_the_values_for_a_cloud(release: Release) -> None:
    values = block(INSTALL, "yaml", "external:") + block(INSTALL, "yaml", "objectStorage:")
    objects = run(
        "helm", "template", "drave", CHART, f"--values={release.folder}/values.yaml", "--values=-", stdin=values
    )
    assert "s3://my-bucket/production" in objects
    assert "service/drave-3-external" in run("kubectl", "apply", "--dry-run=server", "--filename=-", stdin=objects)


def install(release: Release) -> None:
    assert follow(release, INSTALL, "--install").endswith("\nhello")


def scale_down(release: Release) -> None:
    follow(release, MAINTENANCE, "node drain")
    assert release.nodes("node") == [0, 1, 2]
    file = release.folder / "values.yaml"
    file.write_text(file.read_text().replace("replicas: 4", "replicas: 3"))


def raise_the_minimum_of_in_sync_replicas(release: Release) -> None:
    follow(release, MAINTENANCE, "min.insync.replicas=3")
    release.await_rollout()
    assert release.drave("consume greetings --from start --exit") == "hello"


STEPS = [
    create_the_secrets,
    write_the_values,
    validate_the_values_for_a_cloud,
    install,
    scale_down,
    raise_the_minimum_of_in_sync_replicas,
]
