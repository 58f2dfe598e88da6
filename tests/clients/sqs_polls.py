"""Deletes messages and checks the health of a node on which 1,000 long polls wait.

usage: sqs_polls.py URLS
"""

import json
import resource
from threading import Thread

from sqs_support import (
    HOUR,
    MONITORING_URLS,
    URLS,
    Queue,
    RoundRobin,
    bodies,
    drave,
    entries,
    exchange,
    headers_for,
    until,
)

POLLS = 1000
POLL = json.dumps({"QueueUrl": "jobs", "WaitTimeSeconds": 20, "VisibilityTimeout": HOUR})


def page(path: str) -> str:
    response, text = exchange("GET", MONITORING_URLS[0] + path, {})
    assert response.status == 200, (path, text)
    return text


def await_polls(count: int) -> None:
    until(f"{count} waiting polls", lambda: f"\ndrave_sqs_waiting_polls {count}\n" in page("/metrics"))


def receive_one(received: list[str]) -> None:
    messages = []
    while not messages:
        response, text = exchange("POST", URLS[0], headers_for("ReceiveMessage"), POLL)
        assert response.status == 200, text
        messages = json.loads(text).get("Messages")
    received.extend(bodies(messages))


def main() -> None:
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    drave("queue create jobs --group workers --partitions 3")
    queue = Queue(RoundRobin().nodes[0], "jobs")
    queue.send_message_batch(Entries=[it | {"MessageGroupId": it["Id"]} for it in entries(*"0123456789")])
    held = queue.take(10)

    received: list[str] = []
    for _ in range(POLLS):
        Thread(target=receive_one, args=[received], daemon=True).start()
    for message in held:
        await_polls(POLLS)
        # A new client needs a new connection.
        Queue(RoundRobin().nodes[0], "jobs").delete(message)
        page("/health/live")
        page("/health/ready")
    queue.await_counts(0, 0, 0)

    jobs = [f"{number:04}" for number in range(POLLS)]
    for first in range(0, POLLS, 10):
        queue.send_message_batch(Entries=entries(*jobs[first : first + 10]))
    until("a job for each poll", lambda: len(received) >= POLLS)
    assert sorted(received) == jobs
    await_polls(0)
    assert 'drave_sqs_requests_total{action="ReceiveMessage",outcome="success"}' in page("/metrics")
    print("ok")


main()
