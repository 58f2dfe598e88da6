"""An SQS worker with the arguments, the jobs and the history file of ordered_worker.py.

usage: sqs_ordered_worker.py URLS TOPIC GROUP HISTORY NAME
"""

import itertools
import sys
from typing import BinaryIO

from botocore.exceptions import BotoCoreError, ClientError
from sqs_support import Queue, RoundRobin, receipts, receive_count

VISIBILITY_SECONDS = 10


def work(queue: Queue, history: BinaryIO, prefix: str) -> bool:
    """Processes one poll. Returns whether the worker still had its messages when it noted them."""
    messages = queue.poll(MaxNumberOfMessages=5, WaitTimeSeconds=1, VisibilityTimeout=VISIBILITY_SECONDS)
    if not messages:
        return True
    accepted, changes = [], receipts(messages)
    for message, change in zip(messages, changes):
        key, sequence, kind = message["Body"].split()
        # SQS cannot reject a message, so a malformed job uses all its attempts.
        succeeds = kind == "good" or (kind == "flaky" and receive_count(message) > 1)
        history.write(f"{prefix} {key} {sequence} {'ACCEPT' if succeeds else 'RELEASE'}\n".encode())
        change["VisibilityTimeout"] = VISIBILITY_SECONDS if succeeds else 0
        if succeeds:
            accepted.append(message)
    # Unlike a deletion, this succeeds only for the current holder.
    is_confirmed = not queue.change_message_visibility_batch(Entries=changes)["Failed"]
    if accepted:
        queue.delete_message_batch(Entries=receipts(accepted))
    return is_confirmed


def main(topic: str, _group: str, path: str, name: str) -> None:
    with open(path, "ab", buffering=0) as history:
        for poll, node in enumerate(itertools.cycle(RoundRobin().nodes)):
            try:
                if work(Queue(node, topic), history, f"{name} {poll}"):
                    continue
            except (BotoCoreError, ClientError) as error:
                print(error, flush=True)
            history.write(f"{name} {poll} unconfirmed\n".encode())


main(*sys.argv[2:])
