"""Stands in for the scheduler and the kubelet: runs each pod as a Docker container."""

import json
import subprocess
import time
from contextlib import ExitStack, suppress
from ipaddress import IPv4Address
from itertools import count
from threading import Event, Thread
from typing import Any

from container import Container
from control_plane import ZONES, ControlPlane
from logs import serve_logs
from processes import CommandFailed, attempt, run

from services import Services

INTERVAL = 0.25
RESTART_DELAY = 2
# Between two updates of the mounted Secrets and ConfigMaps.
SYNC_INTERVAL = 3


def create_network(name: str) -> IPv4Address:
    """Returns the gateway. Docker assigns requested addresses only in a subnet that was requested too."""
    run("docker", "network", "create", "--internal", name)
    (network,) = json.loads(run("docker", "network", "inspect", name))
    subnet = network["IPAM"]["Config"][0]["Subnet"]
    gateway = IPv4Address(subnet.partition("/")[0]) + 1
    run("docker", "network", "rm", name)
    run("docker", "network", "create", "--internal", f"--subnet={subnet}", f"--gateway={gateway}", name)
    return gateway


class PodRunner:
    def __init__(self, cleanup: ExitStack, api: ControlPlane, name: str) -> None:
        self.api, self.name = api, name
        self.services = Services(api)
        serve_logs(cleanup, api)
        self.stopped = Event()
        self.pods: dict[str, Any] = {}
        self.workers: dict[str, PodWorker] = {}
        # The names of pods that stay pending.
        self.unschedulable: set[str] = set()
        # The names of deleted pods whose termination does not begin yet.
        self.delayed: set[str] = set()
        self.gateway = create_network(name)
        # No two pods get the same address.
        self.addresses = (str(self.gateway + number) for number in count(1))
        cleanup.callback(attempt, "docker", "network", "rm", name)
        self.thread = Thread(target=self.watch)
        self.thread.start()
        cleanup.callback(self.stop)

    def watch(self) -> None:
        while not self.stopped.wait(INTERVAL):
            with suppress(OSError):
                self.pods = {pod["metadata"]["uid"]: pod for pod in self.api.request("GET", "/api/v1/pods")["items"]}
                for uid in self.pods.keys() - self.workers.keys():
                    self.workers[uid] = PodWorker(self, self.pods[uid])
                    self.workers[uid].start()
                self.services.update()

    def stop(self) -> None:
        self.stopped.set()
        self.thread.join()
        for worker in self.workers.values():
            worker.join()
        volumes = run("docker", "volume", "ls", "--quiet", f"--filter=label={self.name}").split()
        attempt("docker", "volume", "rm", *volumes)


class PodWorker(Thread):
    def __init__(self, runner: PodRunner, pod: Any) -> None:
        super().__init__(name=pod["metadata"]["name"])
        self.runner, self.api, self.pod = runner, runner.api, pod
        self.uid, self.spec = pod["metadata"]["uid"], pod["spec"]["containers"][0]
        self.path = "/api/v1/namespaces/{namespace}/pods/{name}".format(**pod["metadata"])
        self.container = f"pod-{self.uid}"
        self.log = self.api.folder / f"{self.container}.log"
        self.process: subprocess.Popen[bytes] | None = None
        self.address, self.starts, self.is_bound = next(runner.addresses), 0, False
        self.next_sync = 0.0
        self.reported: object = None

    def exists(self) -> bool:
        self.pod = self.runner.pods.get(self.uid, self.pod)
        return self.uid in self.runner.pods and not self.runner.stopped.is_set()

    def must_terminate(self) -> bool:
        return "deletionTimestamp" in self.pod["metadata"] and self.name not in self.runner.delayed

    def run(self) -> None:
        try:
            while self.exists() and not self.must_terminate():
                try:
                    self.step()
                except (OSError, KeyError, CommandFailed) as error:
                    with self.log.open("a") as log:
                        print(f"pod runner: {error!r} {getattr(error, 'url', '')}", file=log)
                self.runner.stopped.wait(INTERVAL)
            self.terminate()
        finally:
            self.remove_container()
        with suppress(OSError):
            self.api.request("DELETE", self.path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})

    def step(self) -> None:
        if "nodeName" not in self.pod["spec"]:
            self.schedule()
        elif not self.process:
            self.start_container()
        elif self.process.poll() is None:
            self.report("Running", self.probe("readinessProbe") and self.probe("livenessProbe"))
            if time.monotonic() > self.next_sync:
                self.next_sync = time.monotonic() + SYNC_INTERVAL
                Container(self.api, self.pod, self.runner.name).update_files()
        elif self.pod["spec"]["restartPolicy"] == "Never":
            self.report("Failed" if self.process.returncode else "Succeeded", False)
        else:
            self.report("Running", False)
            self.remove_container()
            self.runner.stopped.wait(RESTART_DELAY)

    def schedule(self) -> None:
        if not self.is_bound and self.name not in self.runner.unschedulable:
            index = int(self.pod["metadata"].get("labels", {}).get("apps.kubernetes.io/pod-index", 0))
            node = {"kind": "Node", "name": f"node-{ZONES[index % len(ZONES)]}"}
            self.api.request("POST", f"{self.path}/binding", {"metadata": {"name": self.name}, "target": node})
            self.is_bound = True

    def start_container(self) -> None:
        options = [f"--name={self.container}", f"--hostname={self.name}", f"--network={self.runner.name}"]
        options += ["--pull=never", f"--ip={self.address}", *self.runner.services.mounts]
        run("docker", "create", *options, *Container(self.api, self.pod, self.runner.name).arguments())
        self.process = self.docker("start", "--attach", self.container)
        self.starts += 1

    def remove_container(self) -> None:
        attempt("docker", "rm", "--force", "--volumes", self.container)
        if self.process:
            self.process.kill()
            self.process.wait()
        self.process = None

    def docker(self, *arguments: str) -> subprocess.Popen[bytes]:
        with self.log.open("a") as log:
            return subprocess.Popen(["docker", *arguments], stdout=log, stderr=log, start_new_session=True)

    def probe(self, kind: str) -> bool:
        if kind not in self.spec:
            return True
        target = self.spec[kind]["httpGet"]
        port = next(port["containerPort"] for port in self.spec["ports"] if port["name"] == target["port"])
        url = f"http://{self.address}:{port}{target['path']}"
        with suppress(OSError), self.api.http.open(url, timeout=self.spec[kind]["timeoutSeconds"]):
            return True
        return False

    def report(self, phase: str, is_ready: bool) -> None:
        if self.reported == (state := (phase, is_ready)):
            return
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        container = {"name": self.spec["name"], "ready": is_ready, "restartCount": self.starts - 1}
        status: dict[str, object] = {
            "phase": phase,
            "podIP": self.address,
            "podIPs": [{"ip": self.address}],
            "conditions": [{"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}],
            "containerStatuses": [container | {"state": {"running": {}}}] if phase == "Running" else None,
        }
        self.api.request("PATCH", f"{self.path}/status", {"metadata": {"uid": self.uid}, "status": status})
        self.reported = state

    def terminate(self) -> None:
        if not self.process or not self.exists():
            return
        begun = time.monotonic()
        if hooks := self.spec.get("lifecycle"):
            self.await_exit(self.docker("exec", self.container, *hooks["preStop"]["exec"]["command"]), begun)
        attempt("docker", "kill", "--signal=TERM", self.container)
        self.await_exit(self.process, begun)

    def await_exit(self, process: subprocess.Popen[bytes], begun: float) -> None:
        while self.exists() and time.monotonic() < begun + self.pod["metadata"]["deletionGracePeriodSeconds"]:
            with suppress(subprocess.TimeoutExpired):
                process.wait(INTERVAL)
                return
