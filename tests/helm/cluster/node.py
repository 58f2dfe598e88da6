"""The machine of the cluster: namespaces without a route to the outside, whose root is an unprivileged user.

A kubelet that ran as the real root would change the kernel's settings.
"""

import ctypes
import os
import subprocess
from contextlib import ExitStack
from pathlib import Path

from processes import TIMEOUT, run

from . import cgroups

# The node's user and group ids begin here.
OWNER, IDS = 1_000_000, 65_536
NAME, ADDRESS = "node", "10.88.0.1"
PODS, SERVICES = "10.88.0.0/16", "10.96.0.0/16"
CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000
BOOT = [
    *(f"mount -t tmpfs tmpfs {folder}" for folder in ("/run", "/var/lib", "/var/log")),
    "mount -t sysfs sysfs /sys",
    *cgroups.mount_commands(),
    "mount --make-rshared /",
    f"hostname {NAME}",
    "ip link set lo up",
    # Without an address of its own, the bridge would take that of a pod, and lose it with the pod.
    "ip link add pods address 02:00:00:00:00:01 up type bridge",
    f"ip address add {ADDRESS}/16 dev pods",
    f"ip route add {SERVICES} dev pods",
]


def system_call(name: str, *arguments: int) -> None:
    """Python has these calls only from 3.12."""
    if getattr(ctypes.CDLL(None, use_errno=True), name)(*arguments):
        raise OSError(ctypes.get_errno(), f"{name}: {os.strerror(ctypes.get_errno())}")


class Node:
    """Also moves this process into the node's network, so create it before any thread."""

    def __init__(self, cleanup: ExitStack, folder: Path, programs: Path) -> None:
        self.cleanup, self.folder = cleanup, folder
        os.chown(folder, OWNER, OWNER)
        folder.chmod(0o755)
        self.mount_privately(programs)
        roots = cgroups.create(cleanup, [parent / folder.name for parent in cgroups.parents()], OWNER)
        self.groups = cgroups.create(cleanup, [root / "daemons" for root in roots], OWNER)
        self.holder = self.create_namespaces(roots)
        for command in BOOT:
            self.run(*command.split())
        with open(f"/proc/{self.holder}/ns/net") as network:
            system_call("setns", network.fileno(), CLONE_NEWNET)

    def mount_privately(self, programs: Path) -> None:
        """Only this process and its descendants see these mounts."""
        system_call("unshare", CLONE_NEWNS)
        run("mount", "--make-rprivate", "/")
        run("mount", "--bind", self.write("resolv.conf", f"nameserver {ADDRESS}\n"), "/etc/resolv.conf")
        # The node's user may be unable to reach the original directory.
        run("mount", "--mkdir", "--bind", "--read-only", programs, self.folder / "bin")
        self.cleanup.callback(run, "umount", "--lazy", self.folder / "bin")
        os.environ["PATH"] = f"{self.folder}/bin:{os.environ['PATH']}:/usr/sbin"

    def create_namespaces(self, roots: list[Path]) -> int:
        """The node's first process ends when this one does, however it ends, and takes all others with it."""
        user = ["setpriv", f"--reuid={OWNER}", f"--regid={OWNER}", "--clear-groups"]
        unshare = ["unshare", "--user", "--net", "--mount", "--pid", "--cgroup", "--uts", "--ipc", "--fork"]
        command = [*cgroups.joining(roots), *user, *unshare, "--mount-proc", "bash", "-c", "echo; read -r"]
        holder = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True)
        self.cleanup.callback(holder.communicate, timeout=TIMEOUT)
        assert holder.stdout and holder.stdout.readline(), "the kernel refuses user namespaces"
        for name in ("uid_map", "gid_map"):
            Path(f"/proc/{holder.pid}/{name}").write_text(f"0 {OWNER} {IDS}")
        for process in (roots[0] / "cgroup.procs").read_text().split():
            cgroups.move(int(process), self.groups)
        return holder.pid

    def inside(self) -> list[str | Path]:
        processes = f"--pid=/proc/{self.holder}/ns/pid_for_children"
        enter = ["nsenter", f"--target={self.holder}", "--all", processes, f"--wdns={self.folder}"]
        return [*cgroups.joining(self.groups), *enter, "env", "HOME=/run"]

    def run(self, *command: str | Path) -> str:
        return run(*self.inside(), *command)

    def start(self, program: str, *options: str) -> None:
        """The program ends with the node. Killing nsenter instead would orphan it."""
        with (self.folder / f"{program}.log").open("w") as log:
            command = [*self.inside(), program, *options]
            subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)

    def write(self, name: str, text: str) -> Path:
        path = self.folder / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
        return path

    def print_logs(self) -> None:
        print(run("tail", "--verbose", "--lines=10", *sorted(self.folder.glob("*.log"))))
