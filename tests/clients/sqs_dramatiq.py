"""The Dramatiq application of sqs_survive.py."""

import os
from pathlib import Path

import dramatiq
from dramatiq.middleware import CurrentMessage, Retries
from dramatiq_sqs import SQSBroker

KINDS = ["plain"] * 7 + ["retried", "delayed", "rejected"]
RARE_KINDS: list[str] = []
WORKERS = ["dramatiq sqs_dramatiq --processes 1 --threads 4"] * 2

broker = SQSBroker(
    middleware=[CurrentMessage(), Retries(min_backoff=1000, max_backoff=2000)],
    # By default, the messages of a lost response would return after 12 hours.
    visibility_timeout=15,
    endpoint_url=os.environ["DRAVE_SQS_URL"],
    region_name="us-east-1",
    aws_access_key_id="worker",
    aws_secret_access_key=os.environ["DRAVE_TEST_SECRET"],
)
dramatiq.set_broker(broker)


@dramatiq.actor(queue_name="jobs", throws=ValueError)
def work(kind: str, result: str) -> None:
    if kind == "retried" and CurrentMessage.get_current_message().options.get("retries", 0) < 2:
        raise dramatiq.Retry
    Path(result).touch()
    if kind == "rejected":
        raise ValueError("rejected")


def submit(kind: str, result: str) -> None:
    work.send_with_options(args=(kind, result), delay=2000 if kind == "delayed" else None)
