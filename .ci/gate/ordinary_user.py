"""Runs the README's tests as a newcomer does: without privileges, further tools or variables."""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from .commands import DRAVE, TARGET

# The only programs on the PATH. Apart from the C compiler, each belongs to an essential package of Debian.
BASE_TOOLS = [
    *("as", "cc", "ld"),
    *("bash", "find", "grep", "gzip", "sed", "setsid", "sh", "tar", "xargs"),
    *("base64", "cat", "chmod", "cksum", "cp", "cut", "dirname", "echo", "env", "head", "install", "mkdir"),
    *("mkfifo", "nohup", "rm", "rmdir", "seq", "sleep", "sort", "tail", "timeout", "touch", "tr", "true", "wc"),
]
# These only steer the test harness. Cargo sets some of them, from .cargo/config.toml.
PASSED_ON = ["DRAVE_TEST_TIMEOUT_SCALE", "PROPTEST_RNG_SEED", "RUST_BACKTRACE", "RUST_TEST_THREADS"]
NOBODY = 65534
# The soft limit of a login on most distributions.
OPEN_FILES = 1024


@dataclass(frozen=True)
class Identity:
    name: str
    # The command that runs its arguments with this identity.
    launcher: list[str]
    uid: int


@dataclass(frozen=True)
class OrdinaryUser:
    name: str
    # The command that runs its arguments as this user.
    runner: list[str]
    # The file in which tests report that they have skipped themselves.
    skips: Path


def find_tool(name: str) -> str:
    """Prefers the system's program: a wrapper, such as ccache's, would need its own tools and variables."""
    if path := shutil.which(name, path=os.defpath) or shutil.which(name):
        return path
    raise FileNotFoundError(f"the tests need {name}, which is not on the PATH")


def without_privileges(name: str, uid: int, gid: int) -> Identity:
    launcher = [find_tool("setpriv"), f"--reuid={uid}", f"--regid={gid}", "--clear-groups", "--no-new-privs"]
    # Root would regain its capabilities with each program that it starts.
    return Identity(name, [*launcher, "--inh-caps=-all", *([] if uid else ["--bounding-set=-all"])], uid)


def choose_identity(files: list[Path]) -> Identity:
    """Returns an identity without privileges that can read these files of the checkout."""
    if os.geteuid():
        return Identity("this user", [], os.geteuid())
    nobody = without_privileges("nobody", NOBODY, NOBODY)
    if not any(subprocess.call([*nobody.launcher, find_tool("test"), "-r", file]) for file in files):
        return nobody
    # Test programs contain the absolute path of the checkout, which can lead through a private directory. Without
    # capabilities, even root can neither mount anything nor bypass the permissions of a file.
    owner = files[0].stat()
    return without_privileges("the owner of the checkout, without capabilities", owner.st_uid, owner.st_gid)


@contextmanager
def lend(folder: Path, uid: int) -> Iterator[None]:
    folder.mkdir(parents=True, exist_ok=True)
    # A run that was killed has not returned the folder.
    owner = folder.parent.stat().st_uid
    os.chown(folder, uid, -1)
    try:
        yield
    finally:
        os.chown(folder, owner, -1)


@contextmanager
def ordinary_user(
    files: tuple[Path, ...] = (Path("Cargo.toml"), DRAVE), target: Path = TARGET
) -> Iterator[OrdinaryUser]:
    """Only test programs run as this user. Cargo does not, because its own files are often private."""
    identity = choose_identity([file.resolve() for file in files])
    # Root's TMPDIR may be private too.
    temp = "/tmp" if identity.uid != os.geteuid() else tempfile.gettempdir()
    with tempfile.TemporaryDirectory(prefix="drave-gate-", dir=temp) as folder, lend(target / "tmp", identity.uid):
        home = Path(folder)
        tools, skips = home / "bin", home / "skips"
        tools.mkdir()
        for name in BASE_TOOLS:
            (tools / name).symlink_to(find_tool(name))
        skips.touch()
        for path in home, tools, skips:
            os.chown(path, identity.uid, -1)
        passed_on = " ".join(f'${{{name}+"{name}=${name}"}}' for name in PASSED_ON)
        clean = ["sh", "-c", f'ulimit -Sn {OPEN_FILES}; exec env -i {passed_on} "$@"', "sh"]
        variables = [f"PATH={tools}", f"HOME={home}", f"TMPDIR={temp}", f"DRAVE_SKIPS={skips}"]
        yield OrdinaryUser(identity.name, [*clean, *variables, *identity.launcher], skips)
