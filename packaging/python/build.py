#!/usr/bin/env python3
"""build.py [DIR]   writes the Python wheel to DIR, by default target, and prints its path.

The wheel contains the server and the pytest fixtures. $DRAVE_BINARY selects an existing binary instead of building one.
"""

from __future__ import annotations

import base64
import hashlib
import platform
import re
import subprocess
import sys
import zipfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
METADATA = """\
Metadata-Version: 2.4
Name: drave
Version: {version}
Summary: A Kafka-compatible message broker in one binary, with pytest fixtures
License-File: LICENSE
License-File: THIRD-PARTY-NOTICES
Classifier: Framework :: Pytest
Classifier: Operating System :: POSIX :: Linux
Classifier: Typing :: Typed
Requires-Python: >=3.10
"""
WHEEL = """\
Wheel-Version: 1.0
Generator: drave
Root-Is-Purelib: false
Tag: {tag}
"""
ENTRY_POINTS = "[pytest11]\ndrave = drave.pytest_plugin\n"
# The oldest glibc for which installers know a tag on every architecture.
OLDEST_GLIBC = 17


def output(*command: str | Path) -> bytes:
    return subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout


def tag_of(binary: bytes) -> str:
    """Names the newest glibc whose symbols the binary uses, so that pip refuses a system on which it cannot run."""
    needed = [int(minor) for minor in re.findall(rb"\0GLIBC_2\.(\d+)", binary)]
    if not needed:
        sys.exit("build.py: the binary is not linked against glibc")
    return f"py3-none-manylinux_2_{max(OLDEST_GLIBC, *needed)}_{platform.machine()}"


def record_of(name: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
    return f"{name},sha256={digest},{len(content)}\n"


def build(folder: Path) -> Path:
    program = Path(output(ROOT / "packaging/binary.sh").decode().strip())
    version = output(program, "--version").decode().split()[1]
    binary = program.read_bytes()
    tag = tag_of(binary)
    script, info = f"drave-{version}.data/scripts/drave", f"drave-{version}.dist-info"
    sources = sorted([*HERE.glob("drave/*.py"), HERE / "drave/py.typed"])
    files = {
        **{str(path.relative_to(HERE)): path.read_bytes() for path in sources},
        script: binary,
        f"{info}/licenses/LICENSE": (ROOT / "LICENSE").read_bytes(),
        f"{info}/licenses/THIRD-PARTY-NOTICES": output(sys.executable, ROOT / "packaging/notices.py"),
        f"{info}/METADATA": METADATA.format(version=version).encode(),
        f"{info}/WHEEL": WHEEL.format(tag=tag).encode(),
        f"{info}/entry_points.txt": ENTRY_POINTS.encode(),
    }
    record = "".join(record_of(name, content) for name, content in files.items())
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()
    folder.mkdir(parents=True, exist_ok=True)
    path = folder / f"drave-{version}-{tag}.whl"
    with zipfile.ZipFile(path, "w") as wheel:
        for name, content in files.items():
            # Its date is fixed, so that the wheel is reproducible.
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (0o100755 if name == script else 0o100644) << 16
            wheel.writestr(entry, content, zipfile.ZIP_DEFLATED)
    return path


def main() -> None:
    if len(sys.argv) > 2 or any(argument.startswith("-") for argument in sys.argv[1:]):
        sys.exit(__doc__)
    try:
        print(build(Path(sys.argv[1]).resolve() if sys.argv[1:] else ROOT / "target"))
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"build.py: {error}")


if __name__ == "__main__":
    main()
