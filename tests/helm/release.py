"""The release `drave` in a namespace of its own."""

import json
import re
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import kubectl
from processes import ROOT, TIMEOUT, CommandFailed, attempt, certificate, run, serve, until

CHART = ROOT / "packaging/helm/drave"


@dataclass(frozen=True)
class Build:
    """A binary, and the tag of its image."""

    binary: Path
    tag: str

    def values(self) -> dict[str, Any]:
        return {"image": {"repository": "drave", "tag": self.tag}}

    def version(self) -> str:
        return run(self.binary, "--version")


class Release:
    def __init__(self, cleanup: ExitStack, folder: Path, current: Build, previous: Build) -> None:
        self.cleanup, self.folder, self.namespace = cleanup, folder, folder.name
        self.current, self.previous = current, previous
        self.service = f"drave.{self.namespace}.svc.cluster.local"
        self.records: list[str] = []
        self.values: dict[str, Any] = current.values() | {
            "onePodPerNode": False,
            "resources": {"requests": {"cpu": "50m", "memory": "64Mi"}},
            # A busy machine must not fence brokers.
            "config": {"drave.balancer.interval.ms": 1000, "broker.session.timeout.ms": 4000},
        }

    def apply(self, changes: dict[str, Any], *options: str, chart: Path = CHART) -> str:
        """Returns the notes, and the logs of the hooks."""
        values = self.values | changes
        command = ["helm", "upgrade", "--install", "drave", str(chart), "--values=-", *options]
        result = attempt(*command, stdin=json.dumps(values))
        if result.returncode:
            raise CommandFailed(f"{' '.join(command)}\n{result.stdout}", result.stderr)
        self.values = values
        return result.stdout + result.stderr

    def install(self, changes: dict[str, Any], chart: Path = CHART) -> None:
        """With the topic `orders`, which has records in each of its six partitions."""
        self.apply(changes, "--wait", chart=chart)
        self.drave(f"ready --nodes {self.values.get('replicas', 3)} --wait 2m")
        self.drave("topic create orders --partitions 6")
        for _ in range(6):
            self.produce()

    def configure(self, settings: dict[str, Any]) -> None:
        self.apply({"config": self.values["config"] | settings})

    def uninstall(self) -> None:
        # On a busy machine, the default strategy of Helm 4.2.0 can give up long before its timeout.
        run("helm", "uninstall", "drave", "--cascade=foreground", "--wait=legacy")

    def chart_of(self, commit: str) -> Path:
        archive, folder = self.folder / f"{commit}.tar", self.folder / commit
        folder.mkdir()
        run("git", "-C", ROOT, "archive", f"--output={archive}", f"{commit}:{CHART.relative_to(ROOT)}")
        run("tar", "-C", folder, "-xf", archive)
        return folder

    def await_rollout(self) -> None:
        def is_complete() -> bool:
            found = kubectl.get("statefulset/drave")
            counts = {found["status"].get(count) for count in ("replicas", "readyReplicas", "updatedReplicas")}
            is_current = found["status"].get("observedGeneration") == found["metadata"]["generation"]
            return is_current and counts == {found["spec"]["replicas"]}

        until("the rollout is complete", is_complete)

    def await_replacement(self, pod: str, uid: str) -> None:
        until(f"{pod} is replaced", lambda: self.pods().get(pod, uid) != uid)

    def scale(self, replicas: int) -> str:
        notes = self.apply({"replicas": replicas})
        self.await_rollout()
        return notes

    def brokers(self) -> dict[str, Any]:
        found = kubectl.get("pods", "--selector=app.kubernetes.io/component=broker")
        return {pod["metadata"]["name"]: pod for pod in found["items"]}

    def pods(self) -> dict[str, str]:
        return {name: pod["metadata"]["uid"] for name, pod in self.brokers().items()}

    def addresses(self) -> dict[str, str]:
        return {name: pod["status"]["podIP"] for name, pod in self.brokers().items()}

    def log(self, pod: str) -> str:
        return run("kubectl", "logs", pod)

    def follow_logs(self, *pods: str) -> Callable[[], str]:
        """Kubernetes deletes a log with its pod. The result waits until these pods have ended, and returns theirs."""
        files = [self.folder / f"{pod}.log" for pod in pods]
        readers = [serve(self.cleanup, file, "kubectl", "logs", "--follow", file.stem) for file in files]
        until("the logs are open", lambda: all(file.stat().st_size for file in files))

        def complete_logs() -> str:
            assert [reader.wait(TIMEOUT) for reader in readers] == [0] * len(pods)
            return "".join(file.read_text() for file in files)

        return complete_logs

    def drave(self, line: str, stdin: str = "") -> str:
        return kubectl.execute("drave-1", "drave", *line.split(), stdin=stdin)

    def nodes(self, column: str) -> list[Any]:
        return [json.loads(row)[column] for row in self.drave("node list -o json").splitlines()]

    def produce(self) -> None:
        records = [str(len(self.records) + number) for number in range(100)]
        self.drave(f"produce orders --wait 2m --partition {len(self.records) // 100 % 6}", "\n".join(records))
        self.records += records

    def check_records(self) -> None:
        self.drave("ready --in-sync --wait 2m")
        found = self.drave("consume orders --from start --exit").split()
        lost = set(self.records) - set(found)
        assert sorted(found) == sorted(self.records), f"{len(found)} of {len(self.records)} records, {len(lost)} lost"

    def create_tls_secret(self, *addresses: str) -> dict[str, Any]:
        """Returns the values that use it."""
        ca, _ = certificate(self.folder / "ca", "DNS:ca")
        kubectl.create_secret("tls", self.issue_certificate(*addresses) | {"ca.crt": ca.read_text()})
        return {"tls": {"existingSecret": "tls"}}

    def issue_certificate(self, *addresses: str) -> dict[str, str]:
        names = [f"DNS:*.drave-nodes.{self.namespace}.svc.cluster.local", f"DNS:{self.service}"]
        names += [f"IP:{address}" for address in addresses]
        public, key = certificate(self.folder / "brokers", ",".join(names), ca=self.folder / "ca")
        return {"tls.crt": public.read_text(), "tls.key": key.read_text()}


def run_advice(message: str) -> None:
    """Runs the command that a Job of the chart has printed. Helm quotes the Job's log."""
    (command,) = re.findall(r'kubectl --namespace \S+ exec drave-0 -- drave (?!status)[^"\\\n]*', message)
    run("bash", "-c", command)
