"""Commands, servers and waiting."""

import os
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# Long enough for a busy machine.
TIMEOUT = round(300 * float(os.environ.get("DRAVE_TEST_TIMEOUT_SCALE", "1")))


class CommandFailed(Exception):
    """The arguments are the command with its output, and its standard error."""

    def __str__(self) -> str:
        return "".join(self.args)


def attempt(*command: str | Path, stdin: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT, check=False)


def run(*command: str | Path, stdin: str = "") -> str:
    result = attempt(*command, stdin=stdin)
    if result.returncode:
        raise CommandFailed(f"{' '.join(map(str, command))}\n{result.stdout}", result.stderr)
    return result.stdout.strip()


def refused(message: str, action: Callable[..., object], *arguments: object) -> str:
    """Returns the standard error."""
    try:
        action(*arguments)
    except CommandFailed as error:
        assert message in error.args[1], f"expected {message!r}: {error}"
        return error.args[1]
    raise AssertionError(f"{arguments} succeeded instead of: {message}")


def until(description: str, condition: Callable[[], object]) -> None:
    """A failed command or request counts as false."""
    deadline, last_error = time.monotonic() + TIMEOUT, None
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except (CommandFailed, OSError) as error:
            last_error = error
        time.sleep(0.5)
    raise AssertionError(f"timed out: {description}") from last_error


def serve(cleanup: ExitStack, log: Path, *command: str | Path) -> subprocess.Popen[bytes]:
    with log.open("w") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output, start_new_session=True)
    cleanup.callback(process.wait)
    cleanup.callback(process.kill)
    return process


def certificate(stem: Path, names: str, ca: Path | None = None) -> tuple[Path, Path]:
    """A certificate and its key, in PKCS#1 like those of cert-manager. Without the stem of a CA, it is one itself."""
    public, key = stem.with_suffix(".crt"), stem.with_suffix(".key")
    run("openssl", "genrsa", "-traditional", "-out", key, "2048")
    options = ["-subj", f"/CN={stem.name}", "-addext", f"subjectAltName={names}"]
    options += ["-addext", f"basicConstraints=CA:{'FALSE' if ca else 'TRUE'}"]
    if ca:
        options += ["-CA", f"{ca}.crt", "-CAkey", f"{ca}.key"]
    run("openssl", "req", "-x509", "-days", "90", "-key", key, "-out", public, *options)
    return public, key
