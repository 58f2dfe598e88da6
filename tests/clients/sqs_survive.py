"""Submits jobs to the workers of a framework until FOLDER/stop exists, and then accounts for every message.

FOLDER/FRAMEWORK counts the messages that were sent, received and deleted.
DRAVE_TEST_KEY, a key with its certificate, enables TLS and logins.

usage: sqs_survive.py URLS celery|dramatiq FOLDER
"""

import importlib
import itertools
import os
import re
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

from limits import TIMEOUT
from sqs_balancer import Balancer, Ledger
from sqs_support import AUTHORITY, Queue, RoundRobin, create, drave, set_password, until

FRAMEWORK, FOLDER = sys.argv[2], Path(sys.argv[3])
# A job ends by creating its file here.
RESULTS = FOLDER / "results"
BACKLOG = 50
# The first worker is killed when this job is submitted.
FATAL_JOB = 100
LONG_VISIBILITY_SECONDS = 150
# Dramatiq looks for its queue before it creates it. The other errors follow from the loss of a node.
EXPECTED_ERRORS = {"QueueDoesNotExist", "ServiceUnavailable", "MessageNotInflight"}


class Worker:
    def __init__(self, number: int, command: str) -> None:
        self.log = FOLDER / f"worker-{number}.log"
        self.command = [sys.executable, "-B", "-m", *command.split()]
        self.start()

    def start(self) -> None:
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.command, cwd=Path(__file__).parent, stdout=log, stderr=log)

    def kill(self) -> None:
        """Also kills the worker's pool. They have no process group of their own, so that they end with the test."""
        if self.process.poll() is not None:
            return
        self.process.send_signal(signal.SIGSTOP)
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(FileNotFoundError, ProcessLookupError):
                if f"\nPPid:\t{self.process.pid}\n".encode() in (process / "status").read_bytes():
                    os.kill(int(process.name), signal.SIGKILL)
        self.process.kill()
        self.process.wait()


def log_in() -> str:
    drave("acl add User:worker --operation all --topic *")
    drave("acl add User:worker --operation all --group *")
    # Celery's polls ignore AWS_CA_BUNDLE, and trust only the authorities of the package certifi.
    (FOLDER / "certifi.py").write_text(f"def where(): return {AUTHORITY!r}")
    os.environ.update(AWS_CA_BUNDLE=str(AUTHORITY), PYTHONPATH=str(FOLDER))
    return set_password("worker", "password")


def finished(workers: list[Worker]) -> int:
    assert all(worker.process.poll() is None for worker in workers), "a worker has ended"
    return len(os.listdir(RESULTS))


def report_progress(ledger: Ledger) -> None:
    count = len(ledger.sent) + len(ledger.message_ids) + len(ledger.deleted_at)
    (FOLDER / "progress").write_text(str(count))
    (FOLDER / "progress").replace(FOLDER / FRAMEWORK)


def submit_jobs(app: Any, workers: list[Worker], ledger: Ledger) -> list[str]:
    """Returns the kind of each job."""
    jobs: list[str] = []
    kinds = itertools.chain(app.RARE_KINDS, itertools.cycle(app.KINDS))
    while not (FOLDER / "stop").exists():
        until("the workers", lambda: len(jobs) - finished(workers) < BACKLOG)
        jobs.append(next(kinds))
        app.submit(jobs[-1], str(RESULTS / str(len(jobs))))
        report_progress(ledger)
        if len(jobs) == FATAL_JOB:
            workers[0].kill()
            workers[0].start()
    return jobs


def check(ledger: Ledger, hopeless_jobs: int) -> None:
    assert not ledger.returned, f"these messages returned after their deletion: {ledger.returned}"
    headers = drave(r"consume dlq.sqs.jobs dlq.sqs.long dlq.hopeless --from start --exit --format %h\n")
    dead_letters = set(re.findall(r"drave\.sqs\.id.([0-9a-f-]{36})", headers))
    assert len(dead_letters) == hopeless_jobs, headers
    assert ledger.undeleted() == dead_letters, f"these messages are lost: {ledger.undeleted() - dead_letters}"
    assert set(ledger.errors) <= EXPECTED_ERRORS, ledger.errors
    copies = len(ledger.message_ids) - len(set(ledger.message_ids.values()))
    print(f"{len(ledger.sent)} messages, {copies} written twice, {len(ledger.deleted_at)} confirmed deletions")
    print(f"{len(dead_letters)} dead letters, errors: {dict(ledger.errors)}")


def main() -> None:
    RESULTS.mkdir()
    key_file = os.environ.get("DRAVE_TEST_KEY")
    balancer, secret = Balancer(key_file), log_in() if key_file else "any"
    os.environ.update(DRAVE_SQS_URL=balancer.url, DRAVE_TEST_SECRET=secret)
    sqs = RoundRobin("worker", secret)
    create(sqs, "long", VisibilityTimeout=str(LONG_VISIBILITY_SECONDS))
    drave("queue create hopeless --group hopeless --attempts 3")
    app = importlib.import_module(f"sqs_{FRAMEWORK}")
    workers = [Worker(*numbered) for numbered in enumerate(app.WORKERS)]
    try:
        jobs = submit_jobs(app, workers, balancer.ledger)
        hopeless_jobs = jobs.count("hopeless")
        queues = [Queue(sqs, name) for name in ("long", "hopeless", "jobs")]

        def is_complete() -> bool:
            has_results = finished(workers) == len(jobs) - hopeless_jobs
            is_deleted = has_results and len(balancer.ledger.undeleted()) <= hopeless_jobs
            return is_deleted and all(queue.counts() == (0, 0, 0) for queue in queues)

        # A lost response can hide the long job before it runs.
        until("the end of all jobs", is_complete, TIMEOUT + 2 * LONG_VISIBILITY_SECONDS)
        print(f"{FRAMEWORK}: {len(jobs)} jobs")
        check(balancer.ledger, hopeless_jobs)
    finally:
        for worker in workers:
            worker.kill()
            print(f"--- {worker.log.name}\n{worker.log.read_text()}", file=sys.stderr)
    print("ok")


main()
