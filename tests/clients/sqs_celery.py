"""The Celery application of sqs_survive.py."""

import os
import time
from pathlib import Path
from urllib.parse import urlsplit

from celery import Celery, Task
from celery.exceptions import Reject

KINDS = ["plain"] * 7 + ["retried", "delayed", "rejected"]
# Each of these kinds has a queue of its name.
RARE_KINDS = ["long", "hopeless"]
WORKER = "celery --app sqs_celery worker --concurrency 2 --prefetch-multiplier 20 --queues"
WORKERS = [f"{WORKER} jobs", f"{WORKER} jobs,hopeless", f"{WORKER} long"]

endpoint = urlsplit(os.environ["DRAVE_SQS_URL"])
user = os.environ.get("DRAVE_TEST_USER", "worker")
app = Celery(broker=f"sqs://{user}:{os.environ['DRAVE_TEST_SECRET']}@{endpoint.netloc}")
app.conf.broker_transport_options = {
    "is_secure": endpoint.scheme == "https",
    "queue_name_prefix": os.environ.get("DRAVE_TEST_PREFIX", ""),
    "region": "us-east-1",
    "visibility_timeout": 15,
    "wait_time_seconds": 2,
}
app.conf.task_acks_late = True
app.conf.task_default_queue = "jobs"


@app.task(bind=True)
def work(task: Task, kind: str, result: str) -> None:
    if kind == "retried" and task.request.retries < 2:
        raise task.retry(countdown=1)
    if kind == "hopeless":
        raise Reject(requeue=True)
    if kind == "long":
        time.sleep(120)
    is_first_run = not Path(result).exists()
    Path(result).touch()
    # kombu 5.6 does not delete a rejected task, so it returns after its visibility timeout.
    if kind == "rejected" and is_first_run:
        raise Reject(requeue=False)


@app.task
def note(path: str, number: int) -> None:
    with open(path, "a") as runs:
        runs.write(f"{number}\n")


def submit(kind: str, result: str) -> None:
    queue = kind if kind in RARE_KINDS else "jobs"
    work.apply_async((kind, result), queue=queue, countdown=5 if kind == "delayed" else None)
