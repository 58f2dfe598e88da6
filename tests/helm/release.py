"""The release `drave` in the default namespace."""

import json
from pathlib import Path
from typing import Any

from pod_runner import PodRunner
from processes import ROOT, CommandFailed, attempt, run, until

CHART = ROOT / "packaging/helm/drave"


class Release:
    def __init__(self, runner: PodRunner) -> None:
        self.runner, self.api = runner, runner.api
        self.reset()

    def reset(self) -> None:
        self.records: list[str] = []
        self.values: dict[str, Any] = {
            "image": {"repository": self.runner.name, "tag": "latest"},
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

    def uninstall(self) -> None:
        # On a busy machine, the default strategy of Helm 4.2.0 can give up long before its timeout.
        run("helm", "uninstall", "drave", "--cascade=foreground", "--wait=legacy")

    def purge(self) -> None:
        self.uninstall()
        run("kubectl", "delete", "pvc", "--selector=app.kubernetes.io/instance=drave")
        self.reset()

    def chart_of(self, commit: str) -> Path:
        archive, folder = self.api.folder / f"{commit}.tar", self.api.folder / commit
        folder.mkdir(exist_ok=True)
        run("git", "-C", ROOT, "archive", f"--output={archive}", f"{commit}:{CHART.relative_to(ROOT)}")
        run("tar", "-C", folder, "-xf", archive)
        return folder

    def await_rollout(self) -> None:
        def is_complete() -> bool:
            found = self.api.request("GET", "/apis/apps/v1/namespaces/default/statefulsets/drave")
            counts = {found["status"].get(count) for count in ("replicas", "readyReplicas", "updatedReplicas")}
            is_current = found["status"].get("observedGeneration") == found["metadata"]["generation"]
            return is_current and counts == {found["spec"]["replicas"]}

        until("the rollout is complete", is_complete)

    def scale(self, replicas: int) -> str:
        notes = self.apply({"replicas": replicas})
        self.await_rollout()
        return notes

    def pods(self) -> dict[str, str]:
        return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in self.api.get("default", "pods")["items"]}

    def addresses(self) -> dict[str, str]:
        return {name: self.runner.workers[uid].address for name, uid in self.pods().items()}

    def log(self, pod: str) -> str:
        return (self.api.folder / f"pod-{self.pods().get(pod)}.log").read_text()

    def drave(self, line: str, stdin: str = "") -> str:
        return run("docker", "exec", "-i", f"pod-{self.pods()['drave-1']}", "drave", *line.split(), stdin=stdin)

    def nodes(self, column: str) -> list[Any]:
        return [json.loads(row)[column] for row in self.drave("node list -o json").splitlines()]

    def produce(self) -> None:
        records = [str(len(self.records) + number) for number in range(100)]
        self.drave(f"produce orders --partition {len(self.records) // 100 % 6}", "\n".join(records))
        self.records += records

    def check_records(self) -> None:
        self.drave("ready --in-sync --wait 2m")
        assert sorted(self.drave("consume orders --from start --exit").split()) == sorted(self.records)
