"""Builds images of one layer, and loads them into the node's containerd."""

import hashlib
import json
import os
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from processes import ROOT, run

from .node import Node

PAUSE = "pause:local"


@contextmanager
def image(node: Node, name: str, settings: dict[str, object]) -> Iterator[Path]:
    """Yields the image's empty root, and loads it afterwards."""
    with TemporaryDirectory(dir=node.folder) as temporary:
        work = Path(temporary)
        work.chmod(0o755)
        (work / "root").mkdir()
        yield work / "root"
        run("tar", "-C", work / "root", "-cf", work / "layer.tar", ".")
        with (work / "layer.tar").open("rb") as layer:
            layers = {"type": "layers", "diff_ids": [f"sha256:{hashlib.file_digest(layer, 'sha256').hexdigest()}"]}
        config = {"architecture": run("dpkg", "--print-architecture"), "os": "linux", "rootfs": layers}
        (work / "config.json").write_text(json.dumps(config | {"config": settings}))
        manifest = {"Config": "config.json", "RepoTags": [name], "Layers": ["layer.tar"]}
        (work / "manifest.json").write_text(json.dumps([manifest]))
        run("tar", "-C", work, "-cf", work / "image.tar", "manifest.json", "config.json", "layer.tar")
        node.run("ctr", "--namespace=k8s.io", "images", "import", work / "image.tar")


def load_pause(node: Node) -> None:
    with image(node, PAUSE, {"User": "65535", "Entrypoint": ["/busybox", "sleep", "inf"]}) as root:
        shutil.copy("/bin/busybox", root)


def load_drave(node: Node, binary: Path, tag: str) -> None:
    with image(node, f"drave:{tag}", settings_of("FROM scratch")) as root:
        fill(root, binary, "with-shell")


def load_static_drave(node: Node, binary: Path, tag: str) -> None:
    with image(node, f"drave:{tag}", settings_of("FROM scratch AS static")) as root:
        fill(root, binary)
        os.chown(root / "var/lib/drave", 1000, 1000)


def fill(root: Path, binary: Path, *kind: str) -> None:
    """Runs the Dockerfile's script, but without the licence notices, which need cargo."""
    work = root.parent
    shutil.copytree(ROOT / "packaging/image", work / "packaging/image")
    shutil.copy(ROOT / "LICENSE", work)
    (work / "packaging/notices.py").symlink_to("/bin/true")
    run("strip", "-o", work / "drave", binary)
    run(work / "packaging/image/root.sh", work / "drave", root, *kind)


def settings_of(first_line: str) -> dict[str, object]:
    """The settings of a stage in the Dockerfile."""
    stage = (ROOT / "Dockerfile").read_text().partition(f"\n{first_line}\n")[2].partition("\nFROM ")[0]
    found = dict(re.findall(r"(?m)^([A-Z]+) (.*)", stage))
    return {
        "User": found["USER"],
        "WorkingDir": found.get("WORKDIR", "/"),
        "Env": found["ENV"].split(),
        "Entrypoint": json.loads(found.get("ENTRYPOINT", "[]")),
        "Cmd": json.loads(found.get("CMD", "[]")),
    }
