"""Works on a queue until FOLDER/stop exists, while the nodes restart in turn, and then checks that little has repeated.

FOLDER/KIND measures the progress.

usage: sqs_restarts.py URLS countdowns|ordered|share FOLDER
"""

import importlib
import itertools
import os
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from threading import Event, Lock
from typing import Any

from botocore.exceptions import BotoCoreError
from confluent_kafka import KafkaException, ShareConsumer
from sqs_balancer import Balancer
from sqs_support import HOUR, Message, Queue, RoundRobin, create, drave, until

KIND, FOLDER = sys.argv[2], Path(sys.argv[3])
# The test waits for a progress of 150 before and after each restart.
PROGRESS_PER_STEP = 5
COUNTDOWN_SECONDS = 45

done = Event()


def await_restarts(steps: Callable[[], int]) -> None:
    while not (FOLDER / "stop").exists():
        (FOLDER / f"{KIND}.next").write_text(str(PROGRESS_PER_STEP * steps()))
        (FOLDER / f"{KIND}.next").replace(FOLDER / KIND)
        time.sleep(0.1)


def run_workers(count: int, work: Callable[[], None], meanwhile: Callable[[], None]) -> None:
    with ThreadPoolExecutor(count) as pool:
        workers = [pool.submit(work) for _ in range(count)]
        try:
            meanwhile()
        finally:
            done.set()
            for worker in workers:
                worker.result()


def countdowns() -> None:
    """Celery holds the tasks as hidden messages until their time comes."""
    balancer, runs = Balancer(None), FOLDER / "runs"
    os.environ.update(DRAVE_SQS_URL=balancer.url, DRAVE_TEST_SECRET="any")
    queue = create(RoundRobin(), "jobs", VisibilityTimeout=str(HOUR))
    app = importlib.import_module("sqs_celery")
    runs.touch()
    command = [sys.executable, "-B", "-m", "celery", "--app", "sqs_celery", "worker", "--pool", "solo"]
    with subprocess.Popen(command, cwd=Path(__file__).parent, stdout=sys.stderr) as worker:
        try:
            for task in range(30):
                app.note.apply_async((str(runs), task), countdown=COUNTDOWN_SECONDS)
            until("the worker has all tasks", lambda: len(balancer.ledger.message_ids) == 30)
            await_restarts(itertools.count().__next__)
            until("the end of all tasks", lambda: queue.counts() == (0, 0, 0))
        finally:
            worker.kill()
    assert sorted(map(int, runs.read_text().split())) == list(range(30)), runs.read_text()
    assert balancer.ledger.deliveries == 30, balancer.ledger.deliveries


def persist(queue: Queue, action: str, **parameters: Any) -> Any:
    """Asks the next node if one is down."""
    while True:
        with suppress(BotoCoreError):
            return getattr(queue, action)(**parameters)
        time.sleep(0.05)


def ordered() -> None:
    """A worker must be able to extend its timeout, and no other one may have its key meanwhile."""
    drave("queue create orders --group billing --order key --retry-for 6h --partitions 3")
    for key in range(4):
        drave(f"produce orders --key {key}", "".join(f"{key} {nth}\n" for nth in range(2_000)).encode())
    queue, keys, finished = Queue(RoundRobin(), "orders"), [Lock() for _ in range(4)], [0] * 4

    def process(message: Message) -> None:
        key, nth = map(int, message["Body"].split())
        assert keys[key].acquire(blocking=False), f"two workers have key {key}"
        assert nth == finished[key], f"job {nth} of key {key} follows job {finished[key] - 1}"
        time.sleep(0.3)
        persist(queue, "change_message_visibility", ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=HOUR)
        finished[key] += 1
        keys[key].release()
        persist(queue, "delete_message", ReceiptHandle=message["ReceiptHandle"])

    def work() -> None:
        while not done.is_set():
            response = persist(queue, "receive_message", WaitTimeSeconds=2, VisibilityTimeout=HOUR)
            for message in response.get("Messages", []):
                process(message)

    def meanwhile() -> None:
        await_restarts(lambda: sum(finished))
        before = list(finished)
        until("every key continues", lambda: all(now > then for now, then in zip(finished, before)))

    run_workers(6, work, meanwhile)
    print(f"{sum(finished)} ordered jobs")


def share() -> None:
    """Four share consumers with default settings run 1,000 jobs of 0.2 s."""
    drave("queue create mails --group mailers --partitions 3")
    drave("produce mails", "".join(f"{job}\n" for job in range(1_000)).encode())
    runs: list[bytes] = []
    idle_steps = itertools.count()

    def work() -> None:
        consumer = ShareConsumer({"bootstrap.servers": os.environ["DRAVE_BOOTSTRAP"], "group.id": "mailers"})
        consumer.subscribe(["mails"])
        while not done.is_set():
            with suppress(KafkaException):
                for job in consumer.poll(1.0):
                    if not job.error():
                        time.sleep(0.2)
                        runs.append(job.value())
        consumer.close()

    def meanwhile() -> None:
        await_restarts(lambda: len(runs) + (next(idle_steps) if len(set(runs)) == 1_000 else 0))
        until("the end of all jobs", lambda: len(set(runs)) == 1_000)
        until("an empty queue", lambda: Queue(RoundRobin(), "mails").counts() == (0, 0, 0))

    run_workers(4, work, meanwhile)
    print(f"1,000 jobs ran {len(runs)} times")
    assert len(runs) <= 1_100, Counter(Counter(runs).values())


{"countdowns": countdowns, "ordered": ordered, "share": share}[KIND]()
print("ok")
