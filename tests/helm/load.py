"""An application that keeps producing: librdkafka, through the bootstrap Service."""

import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event
from typing import IO

from processes import TIMEOUT
from release import Release

BATCH, INTERVAL = 20, 0.1
# The delivery timeout of Kafka's Java producer. A longer stall fails the test.
SETTINGS = ["enable.idempotence=true", "message.timeout.ms=120000", "sticky.partitioning.linger.ms=0"]


@contextmanager
def producing(release: Release) -> Iterator[None]:
    """Afterwards, the topic must have each record once. The release needs TLS."""
    settings = [*SETTINGS, "security.protocol=ssl", f"ssl.ca.location={release.folder}/ca.crt"]
    # With -E, a lost connection does not end kcat. A record that was not delivered still makes it fail.
    command = ["kcat", "-P", "-E", "-b", release.service, "-t", "orders", *(f"-X{setting}" for setting in settings)]
    log, stop = release.folder / "kcat.log", Event()
    with log.open("w") as errors:
        kcat = subprocess.Popen(command, stdin=subprocess.PIPE, stderr=errors, text=True)
    release.cleanup.callback(kcat.kill)
    assert kcat.stdin
    with ThreadPoolExecutor() as pool:
        written = pool.submit(write, kcat.stdin, len(release.records), stop)
        try:
            yield
        finally:
            stop.set()
    assert kcat.wait(TIMEOUT) == 0, log.read_text()[-4000:]
    assert written.result()
    release.records += written.result()
    release.check_records()


def write(pipe: IO[str], first: int, stop: Event) -> list[str]:
    records: list[str] = []
    with pipe:
        while not stop.wait(INTERVAL):
            batch = [str(first + len(records) + number) for number in range(BATCH)]
            print(*batch, sep="\n", file=pipe, flush=True)
            records += batch
    return records
