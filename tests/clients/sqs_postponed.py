"""A new message passes 10,000 postponed ones, each with its own time, in one partition.

usage: sqs_postponed.py URLS
"""

from sqs_support import HOUR, RoundRobin, bodies, create, drave, receipts

POSTPONED = 10_000
FIRST_RECEIVE = "ApproximateFirstReceiveTimestamp"

queue = create(RoundRobin(), "webhooks")
drave("produce webhooks", b"failing\n" * POSTPONED)
for first in range(0, POSTPONED, 10):
    messages = queue.take(10)
    changes = [it | {"VisibilityTimeout": HOUR + first + nth} for nth, it in enumerate(receipts(messages))]
    assert not queue.change_message_visibility_batch(Entries=changes)["Failed"]
assert queue.counts() == (0, POSTPONED, 0)

queue.send_message(MessageBody="good")
assert bodies(queue.poll(WaitTimeSeconds=1)) == ["good"]

queue.hide(messages[0], 0)
assert queue.take(1)[0]["Attributes"][FIRST_RECEIVE] == messages[0]["Attributes"][FIRST_RECEIVE]
print("ok")
