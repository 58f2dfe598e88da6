"""Tests the Helm chart against a Kubernetes control plane on loopback, with Docker containers as pods.

DRAVE_KUBERNETES names a directory with helm, kubectl, etcd, kube-apiserver and kube-controller-manager.
DRAVE_S3_SERVERS names a directory with minio.
DRAVE_RELEASED names the binary of the previous release, or a list with colons that ends with it.
"""

import argparse
import os
import shutil
import signal
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import lifecycle
import manifests
import pre_stop
import rendering
import security
import upgrade
import users
from control_plane import ControlPlane
from pod_runner import PodRunner
from processes import ROOT, attempt, run
from release import Release

STEPS = [*rendering.STEPS, *upgrade.STEPS, *users.STEPS, *lifecycle.STEPS, *security.STEPS, *manifests.STEPS]


def missing_tool() -> str | None:
    if not os.environ.get("DRAVE_KUBERNETES"):
        return "DRAVE_KUBERNETES (see --help)"
    for tool in ("curl", "docker", "openssl", "strip", "/bin/bash-static", "/bin/busybox"):
        if not shutil.which(tool):
            return tool
    return "a Docker engine" if attempt("docker", "info").returncode else None


def prepare_environment() -> None:
    tools = os.path.abspath(os.environ["DRAVE_KUBERNETES"])
    os.environ.update(DRAVE_KUBERNETES=tools, PATH=f"{ROOT}/tests/helm/bin:{tools}:{os.environ['PATH']}")
    # These variables could select another cluster.
    for name in list(os.environ):
        if name.startswith(("HELM_", "DRAVE_BOOTSTRAP", "DRAVE_CONTEXT")):
            del os.environ[name]
    # The pods read their mounted files as another user.
    os.umask(0o022)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: sys.exit(128 + number))


def start(cleanup: ExitStack, binary: Path) -> PodRunner:
    name = f"drave-helm-{os.getpid()}"
    folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix=f"{name}-")))
    run("strip", "-o", folder / "drave", binary)
    cleanup.callback(attempt, "docker", "rmi", name, f"{name}:latest-static")
    run(ROOT / "packaging/images.sh", folder / "drave", name)
    return PodRunner(cleanup, ControlPlane(cleanup, folder), name)


def test(release: Release, begun: float) -> None:
    try:
        for step in STEPS:
            print(f"{time.monotonic() - begun:5.0f} s  {step.__name__.replace('_', ' ')}", flush=True)
            step(release)
    except Exception:
        for name, log in {worker.name: worker.log for worker in list(release.runner.workers.values())}.items():
            print(f"---- {name}\n{attempt('tail', '-n', '20', log).stdout}")
        raise
    print(f"{time.monotonic() - begun:5.0f} s  passed")


def serve(runner: PodRunner) -> None:
    tools = os.environ["DRAVE_KUBERNETES"]
    print("# Run these in another shell. Ctrl-C here removes the cluster.")
    print(f"export KUBECONFIG={os.environ['KUBECONFIG']} DRAVE_KUBERNETES={tools}")
    print(f'export PATH="{ROOT}/tests/helm/bin:{tools}:$PATH"')
    print(f"echo 'image: {{repository: {runner.name}, tag: latest}}' >values.yaml", flush=True)
    signal.pause()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--serve", action="store_true", help="only start the cluster, to try the chart by hand")
    arguments, begun = parser.parse_args(), time.monotonic()
    pre_stop.check()
    if missing := missing_tool():
        raise SystemExit(f"the test of the Helm chart needs {missing}")
    for variable in ("DRAVE_S3_SERVERS", "DRAVE_RELEASED"):
        if not arguments.serve and not os.environ.get(variable):
            raise SystemExit(f"the test of the Helm chart needs {variable} (see --help)")
    prepare_environment()
    with ExitStack() as cleanup:
        runner = start(cleanup, arguments.binary)
        if arguments.serve:
            serve(runner)
        else:
            test(Release(runner), begun)


if __name__ == "__main__":
    main()
