"""The control groups of the node. The kubelet creates those of the pods below them."""

import os
from contextlib import ExitStack
from pathlib import Path

from processes import run, until

MOUNT = Path("/sys/fs/cgroup")
IS_V2 = (MOUNT / "cgroup.controllers").exists()


def v1_hierarchies() -> dict[str, str]:
    """The path of this process in each hierarchy, by the hierarchy's controllers."""
    rows = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    return {controllers: path.lstrip("/") for _, controllers, path in rows if controllers}


def parents() -> list[Path]:
    """In version 1, the limits of this process apply. Version 2 delegates nothing from a group that has processes."""
    if IS_V2:
        return [MOUNT]
    return [MOUNT / controllers.removeprefix("name=") / path for controllers, path in v1_hierarchies().items()]


def create(cleanup: ExitStack, groups: list[Path], owner: int) -> list[Path]:
    for group in groups:
        group.mkdir()
        cleanup.callback(remove, group)
        # A new cpuset of version 1 has neither processors nor memory.
        for name in ("cpuset.cpus", "cpuset.mems"):
            if not IS_V2 and (group / name).exists():
                (group / name).write_text((group.parent / name).read_text())
        run("chown", "--recursive", f"{owner}:{owner}", group)
    return groups


def remove(group: Path) -> None:
    def is_removed() -> bool:
        for folder, _, _ in os.walk(group, topdown=False):
            os.rmdir(folder)
        return True

    until(f"{group} is empty", is_removed)


def move(process: int, groups: list[Path]) -> None:
    for group in groups:
        (group / "cgroup.procs").write_text(str(process))


def joining(groups: list[Path]) -> list[str | Path]:
    """The prefix of a command that runs in these groups."""
    script = 'while [ "$1" != -- ]; do echo $$ >"$1/cgroup.procs"; shift; done; shift; exec "$@"'
    return ["sh", "-ec", script, "sh", *groups, "--"]


def mount_commands() -> list[str]:
    """They show the node its own groups as the roots."""
    if IS_V2:
        return [f"mount -t cgroup2 cgroup2 {MOUNT}"]
    commands = [f"mount -t tmpfs tmpfs {MOUNT}"]
    for controllers in v1_hierarchies():
        options = f"none,{controllers}" if controllers.startswith("name=") else controllers
        commands.append(f"mount --mkdir -t cgroup -o {options} cgroup {MOUNT / controllers.removeprefix('name=')}")
    return commands
