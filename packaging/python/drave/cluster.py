"""A cluster that `drave dev --stdin` runs."""

from __future__ import annotations

import json
import os
import subprocess
import tempfile
import threading
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from importlib import metadata
from pathlib import Path
from typing import Any


class DraveError(Exception):
    """The cluster did not start, or a command failed."""


@dataclass(frozen=True)
class Node:
    id: int
    # None while the node is down.
    pid: int | None
    address: str
    schema_registry_url: str


@cache
def binary() -> Path:
    """Returns the path of the `drave` binary that was installed with this package."""
    for file in metadata.files("drave") or []:
        if file.parts[-2:] == ("bin", "drave"):
            return Path(str(file.locate())).resolve()
    raise DraveError("the drave binary is missing; install the wheel again")


class Cluster:
    """Starts a cluster on free ports, and returns once it serves. It ends with `close`, or with this process.

    `topics` maps names to numbers of partitions. `settings` are broker settings for all nodes.
    """

    def __init__(
        self,
        nodes: int = 1,
        topics: Mapping[str, int] | None = None,
        settings: Mapping[str, str | int | bool] | None = None,
    ) -> None:
        command = [str(binary()), "dev", "--stdin", "--verbose", f"--nodes={nodes}"]
        command += [f"--topic={name}:{partitions}" for name, partitions in (topics or {}).items()]
        command += [f"--override={key}={value}" for key, value in (settings or {}).items()]
        self._lock = threading.Lock()
        self._log = tempfile.TemporaryFile()  # noqa: SIM115 (`close` closes it)
        self._final_log = b""
        # The answers that are due. More than one if an exception, such as a test's timeout, interrupted a command.
        self._unread = 1
        # In a session of its own, the cluster still serves the fixtures that clean up after Ctrl-C.
        self._process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._log, text=True, start_new_session=True
        )
        try:
            self._state = self._read_state()
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> Cluster:  # noqa: PYI034 (`Self` needs Python 3.11)
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def bootstrap_servers(self) -> str:
        """The addresses of all nodes, separated by commas. Nodes keep their addresses when they restart."""
        return str(self._state["bootstrap_servers"])

    @property
    def schema_registry_url(self) -> str:
        """The registry of the first node that runs."""
        return str(self._state["schema_registry_url"])

    @property
    def sqs_url(self) -> str | None:
        """The SQS endpoint of the first node that runs. None if the cluster has logins that SQS clients cannot pass."""
        url = self._state.get("sqs_url")
        return None if url is None else str(url)

    @property
    def console_url(self) -> str | None:
        """The console of the first node that runs, with its login key."""
        url: str | None = self._state["console_url"]
        return url

    @property
    def cluster_id(self) -> str:
        return str(self._state["cluster_id"])

    @property
    def directory(self) -> Path:
        return Path(self._state["directory"])

    @property
    def nodes(self) -> list[Node]:
        """As of the last successful `kill`, `stop` or `start`."""
        return [Node(it["id"], it["pid"], it["address"], it["schema_registry_url"]) for it in self._state["nodes"]]

    def kill(self, *nodes: int) -> None:
        """Ends these nodes with SIGKILL, and waits for their exit."""
        self._ask("kill", nodes)

    def stop(self, *nodes: int) -> None:
        """Shuts these nodes down cleanly, and waits for their exit."""
        self._ask("stop", nodes)

    def start(self, *nodes: int) -> None:
        """Restarts these nodes with their data, and waits until they are in sync. That needs a majority of all nodes."""
        self._ask("start", nodes)

    def run(self, *arguments: str, input: str = "") -> str:
        """Runs a `drave` command against this cluster, such as `run("topic", "list")`, and returns its output.

        In the input and the output, surrogate escapes stand for bytes that are not text, as in file names.
        """
        environment = {**os.environ, "DRAVE_BOOTSTRAP": self.bootstrap_servers}
        # A context would take precedence.
        environment.pop("DRAVE_CONTEXT", None)
        done = subprocess.run(
            [binary(), *arguments],
            input=input,
            env=environment,
            capture_output=True,
            text=True,
            errors="surrogateescape",
            check=False,
        )
        if done.returncode:
            raise DraveError(f"drave {' '.join(arguments)} exited with {done.returncode}: {done.stderr.strip()}")
        return done.stdout

    def create_topic(self, name: str, partitions: int = 1) -> None:
        self.run("topic", "create", name, f"--partitions={partitions}")

    def leader(self, topic: str, partition: int = 0) -> int:
        """Returns the id of the node that leads a partition."""
        for row in map(json.loads, self.run("topic", "show", topic, "--output=json").splitlines()):
            if row.get("partition") == partition and row["leader"] is not None:
                return int(row["leader"])
        raise DraveError(f"partition {topic}-{partition} does not exist or has no leader")

    def log(self) -> str:
        """Returns the log of all nodes so far."""
        if self._log.closed:
            return self._final_log.decode(errors="replace")
        return self._read_log().decode(errors="replace")

    def close(self) -> None:
        """Ends all nodes, and removes their data."""
        if self._log.closed:
            return
        # Closing its input would not suffice: a forked process may have inherited the pipe.
        self._process.terminate()
        self._process.communicate()
        self._final_log = self._read_log()
        self._log.close()

    def _read_log(self) -> bytes:
        # The writer shares the file's position, so this must not seek.
        file = self._log.fileno()
        return os.pread(file, os.fstat(file).st_size, 0)

    def _ask(self, verb: str, nodes: tuple[int, ...]) -> None:
        with self._lock:
            if self._log.closed:
                raise DraveError("the cluster is closed")
            assert self._process.stdin
            # If the process has exited, reading gives the reason.
            with suppress(BrokenPipeError):
                os.write(self._process.stdin.fileno(), f"{verb} {' '.join(map(str, nodes))}\n".encode())
            self._unread += 1
            self._state = self._read_state()

    def _read_state(self) -> dict[str, Any]:
        assert self._process.stdout
        line = ""
        while self._unread:
            line = self._process.stdout.readline()
            self._unread -= 1
        if not line:
            raise DraveError(f"drave dev exited with {self._process.wait()}:\n{self.log()}")
        state: dict[str, Any] = json.loads(line)
        if "error" in state:
            raise DraveError(state["error"])
        return state
