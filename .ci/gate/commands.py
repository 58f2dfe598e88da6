"""Runs programs for the gate."""

import contextlib
import os
import select
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

TARGET = Path(os.environ.get("CARGO_TARGET_DIR", "target")).resolve()
OUTPUT = TARGET / "gate"
DRAVE = TARGET / "debug/drave"
# Clippy is the compiler: a pass of its own would take minutes. Tests that run cargo do not inherit this.
CLIPPY = "--config 'build.rustc-workspace-wrapper=\"clippy-driver\"'"
# Most tests wait more than they compute.
SLOTS = 2 * len(os.sched_getaffinity(0))
TIMEOUT_SCALE = float(os.environ.get("DRAVE_TEST_TIMEOUT_SCALE") or 1)
COMMAND_SECONDS = 7200 * TIMEOUT_SCALE
STARTED = time.monotonic()

_running: set[int] = set()


@dataclass
class Finished:
    status: int
    output: str
    seconds: float


def step(text: str) -> None:
    print(f"{time.monotonic() - STARTED:5.0f} s  {text}\n", end="")


def echo(line: str) -> None:
    print(line, end="")


def shell(command: str, on_line: Callable[[str], None] | None = None, timeout: float = COMMAND_SECONDS) -> Finished:
    """Runs a bash command, and stops whatever it leaves behind in its process group, which `timeout` creates."""
    started = time.monotonic()
    lines = []
    limited = ["timeout", "--verbose", "--kill-after=10", str(timeout), "bash", "-euo", "pipefail", "-c", command]
    with subprocess.Popen(limited, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as child:
        _running.add(child.pid)
        for line in _lines(child):
            lines.append(line)
            if on_line:
                on_line(line)
    _stop(child.pid)
    return Finished(child.returncode, "".join(lines), time.monotonic() - started)


def _lines(child: subprocess.Popen[bytes]) -> Iterator[str]:
    """Ends with the child, even if one of its descendants keeps the pipe open."""
    assert child.stdout
    pipe, pending = child.stdout.fileno(), b""
    while True:
        has_exited = child.poll() is not None
        if select.select([pipe], [], [], 1)[0]:
            if not (data := os.read(pipe, 1 << 16)):
                break
            *lines, pending = (pending + data).split(b"\n")
            yield from (line.decode(errors="replace") + "\n" for line in lines)
        elif has_exited:
            break
    if pending:
        yield pending.decode(errors="replace")


def _stop(group: int) -> None:
    _running.discard(group)
    with contextlib.suppress(ProcessLookupError):
        os.killpg(group, signal.SIGTERM)


def stop_children_on_signals() -> None:
    def stop(number: int, _frame: object) -> None:
        for group in list(_running):
            _stop(group)
        os._exit(128 + number)

    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
        # `nohup` keeps its effect.
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, stop)
