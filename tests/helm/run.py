"""Tests the Helm chart on a Kubernetes cluster of one node, which it builds. It needs root.

DRAVE_KUBERNETES names a directory with the programs of Kubernetes, and with helm, etcd and coredns.
DRAVE_S3_SERVERS names a directory with minio.
DRAVE_RELEASED names the binary of the previous release, or a list with colons that ends with it.
"""

import argparse
import os
import signal
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path

import cluster
import kubectl
import manifests
import manual
import removal
import rollback
import scaling
import security
import updates
import upgrade
import users
import validation
from cluster import images
from cluster.services import CACHED_NAMESPACE
from release import Build, Release

# Each step of a story continues from the previous one.
STORIES: dict[str, Sequence[Callable[[Release], None]]] = {
    "validation": validation.STEPS,
    "updates": updates.STEPS,
    "scaling": scaling.STEPS + removal.STEPS,
    "upgrade": upgrade.STEPS + removal.STEPS,
    "rollback": rollback.STEPS + removal.STEPS,
    "security": security.STEPS + removal.STEPS,
    "users": users.STEPS + removal.STEPS,
    "manual": manual.STEPS + removal.STEPS,
    "manifests": manifests.STEPS,
}
BEGUN = time.monotonic()


def report(text: str) -> None:
    print(f"{time.monotonic() - BEGUN:5.0f} s  {text}", flush=True)


def prepare_environment() -> None:
    # These variables could select another cluster, or a proxy.
    for name in list(os.environ):
        if name.startswith(("HELM_", "DRAVE_BOOTSTRAP", "DRAVE_CONTEXT")) or name.lower().endswith("_proxy"):
            del os.environ[name]
    # The node reads the files of this process as another user.
    os.umask(0o022)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda number, _: sys.exit(128 + number))


def tell(story: str, parent: Path, current: Build, previous: Build) -> None:
    folder = parent / (CACHED_NAMESPACE if story == "upgrade" else story)
    folder.mkdir()
    kubectl.enter_new_namespace(folder.name)
    with ExitStack() as cleanup:
        release = Release(cleanup, folder, current, previous)
        try:
            for step in STORIES[story]:
                report(f"{story}: {step.__name__.replace('_', ' ')}")
                step(release)
        except Exception:
            kubectl.print_state()
            raise


def test(stories: list[str], current: Build, previous: Build) -> None:
    with ExitStack() as cleanup:
        node = cluster.start(cleanup, Path(os.environ["DRAVE_KUBERNETES"]))
        for build in (current, previous):
            images.load_drave(node, build.binary, build.tag)
        images.load_static_drave(node, current.binary, "latest-static")
        for story in stories:
            tell(story, node.folder, current, previous)
    report("passed")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--only", nargs="+", choices=STORIES, default=list(STORIES), help="only these stories")
    arguments = parser.parse_args()
    if os.geteuid():
        parser.error("only root can build the cluster")
    for variable in ("DRAVE_KUBERNETES", "DRAVE_S3_SERVERS", "DRAVE_RELEASED"):
        if not os.environ.get(variable):
            parser.error(f"{variable} is not set (see --help)")
    prepare_environment()
    previous = Path(os.environ["DRAVE_RELEASED"].split(":")[-1])
    test(arguments.only, Build(arguments.binary.resolve(), "latest"), Build(previous.resolve(), "previous"))


if __name__ == "__main__":
    main()
