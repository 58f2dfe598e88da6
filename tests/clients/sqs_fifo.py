"""The attributes of FIFO queues, their dead letters and their refusals."""

import hashlib
import json
from typing import Any

from sqs_support import Queue, RoundRobin, bodies, catch_up, create, drave, entries, refused

FIFO_ATTRIBUTES = ["FifoQueue", "ContentBasedDeduplication", "DeduplicationScope", "FifoThroughputLimit"]
INVALID = "InvalidParameterValue"

sqs = RoundRobin()


def create_fifo(name: str, **attributes: str) -> Queue:
    return create(sqs, name, FifoQueue="true", **attributes)


def send(queue: Queue, body: str, group: str = "ann", **parameters: Any) -> tuple[str, int]:
    sent = queue.send_message(MessageBody=body, MessageGroupId=group, **parameters)
    assert sent["MD5OfMessageBody"] == hashlib.md5(body.encode()).hexdigest()
    return sent["MessageId"], int(sent["SequenceNumber"])


def change(queue: Queue, **attributes: str) -> None:
    queue.set_queue_attributes(Attributes=attributes)
    catch_up(sqs)


def redrive_to(queue: Queue) -> str:
    return json.dumps({"deadLetterTargetArn": queue.attributes("QueueArn")["QueueArn"], "maxReceiveCount": 1})


def identities() -> None:
    queue = create_fifo("orders.fifo")
    assert list(map(queue.attributes("All").get, FIFO_ATTRIBUTES)) == ["true", "false", "queue", "perQueue"]
    first = send(queue, "created", MessageDeduplicationId="1")
    assert send(queue, "another body", "bob", MessageDeduplicationId="1") == first
    (message,) = queue.take(1)
    attributes = message["Attributes"]
    assert (message["MessageId"], int(attributes["SequenceNumber"])) == first
    assert (message["Body"], attributes["MessageGroupId"], attributes["MessageDeduplicationId"]) == (
        "created",
        "ann",
        "1",
    )
    queue.delete(message)

    change(queue, ContentBasedDeduplication="true")
    by_body = send(queue, "paid")
    assert send(queue, "paid") == by_body != send(queue, "paid", MessageDeduplicationId="2")
    assert send(queue, "other", MessageDeduplicationId=hashlib.sha256(b"paid").hexdigest()) == by_body

    change(queue, DeduplicationScope="messageGroup", FifoThroughputLimit="perMessageGroupId")
    assert send(queue, "paid") == by_body != send(queue, "paid", "bob")
    assert list(queue.attributes(*FIFO_ATTRIBUTES).values()) == ["true", "messageGroup", "true", "perMessageGroupId"]

    assert len(queue.poll(MaxNumberOfMessages=1)) == 1
    queue.purge_queue()
    assert not queue.poll()
    assert send(queue, "paid") == by_body
    batch = [entry | {"MessageGroupId": "eve"} for entry in entries("a", "\0", "a", "b")]
    outcomes = queue.send_message_batch(Entries=batch)
    assert [(it["Id"], int(it["SequenceNumber"])) for it in outcomes["Successful"]] == [("0", 4), ("2", 4), ("3", 5)]
    assert [it["Id"] for it in outcomes["Failed"]] == ["1"]
    assert bodies(queue.take(1)) == ["a"]
    queue.delete_queue()


def dead_letters() -> None:
    """A dead letter that is moved back is no duplicate of itself."""
    failed, standard = create_fifo("failed.fifo"), create(sqs, "failed")
    queue = create_fifo("jobs.fifo", ContentBasedDeduplication="true", RedrivePolicy=redrive_to(failed))
    bad_id, _ = send(queue, "bad")
    send(queue, "good")
    (bad,) = queue.take(1)
    queue.hide(bad, 0)
    (good,) = queue.take(1)
    queue.delete(good)
    (letter,) = failed.take(1)
    assert (letter["MessageId"], letter["Body"], letter["Attributes"]["MessageGroupId"]) == (bad_id, "bad", "ann")
    assert letter["Attributes"]["MessageDeduplicationId"] == bad_id
    failed.hide(letter, 0)
    failed.await_counts(1, 0, 0)
    source, destination = (it.attributes("QueueArn")["QueueArn"] for it in (failed, standard))
    assert "FIFO" in refused(INVALID, sqs.start_message_move_task, SourceArn=source, DestinationArn=destination)
    sqs.start_message_move_task(SourceArn=source)
    assert bodies(queue.take(1)) == ["bad"]
    assert "FIFO" in refused("InvalidAttributeValue", change, queue, RedrivePolicy=redrive_to(standard))
    assert "FIFO" in refused("InvalidAttributeValue", create, sqs, "new", RedrivePolicy=redrive_to(failed))


def refusals() -> None:
    queue, standard = create_fifo("strict.fifo"), create(sqs, "plain_fifo")
    assert not set(standard.attributes("All")) & set(FIFO_ATTRIBUTES)
    assert "MessageGroupId" in refused("MissingParameter", queue.send_message, MessageBody="job")
    assert "MessageGroupId" in refused("MissingParameter", queue.send_message_batch, Entries=entries("job"))
    assert "ContentBasedDeduplication" in refused(INVALID, send, queue, "job")
    for wrong in ("with space", "é", "x" * 129):
        assert "MessageDeduplicationId" in refused(INVALID, send, queue, "job", MessageDeduplicationId=wrong)
        assert "MessageGroupId" in refused(INVALID, send, queue, "job", wrong, MessageDeduplicationId="1")
    assert "DelaySeconds" in refused(INVALID, send, queue, "job", MessageDeduplicationId="1", DelaySeconds=1)
    assert queue.counts() == (0, 0, 0)

    assert "FifoQueue" in refused(INVALID, create, sqs, "new.fifo")
    assert ".fifo" in refused(INVALID, create_fifo, "new")
    assert "plain_fifo" in refused(INVALID, create_fifo, "plain.fifo")
    refused("QueueNameExists", create_fifo, "strict.fifo", ContentBasedDeduplication="true")
    for name, value in [
        ("DelaySeconds", "1"),
        ("DeduplicationScope", "topic"),
        ("FifoThroughputLimit", "perMessageGroupId"),
        ("ContentBasedDeduplication", "yes"),
    ]:
        assert name in refused("InvalidAttributeValue", create_fifo, "new.fifo", **{name: value})
        assert name in refused("InvalidAttributeValue", change, queue, **{name: value})
    assert "FifoQueue" in refused("InvalidAttributeValue", change, queue, FifoQueue="false")
    assert "FifoQueue" in refused("InvalidAttributeValue", change, standard, FifoQueue="true")
    assert "FIFO" in refused("InvalidAttributeName", change, standard, ContentBasedDeduplication="true")
    assert not [name for name in drave("topic list").split() if "new" in name or "plain.fifo" in name]

    drave("config set group strict.fifo drave.share.order=none")
    catch_up(sqs)
    assert "drave.share.order=key" in refused("UnsupportedOperation", queue.poll)


def earlier_queue() -> None:
    """A standard queue keeps its behaviour whatever its name is."""
    drave("topic create old.fifo --partitions 2 --config drave.queue.groups=old")
    drave("config set group old share.auto.offset.reset=earliest")
    queue = Queue(sqs, "old.fifo")
    assert "SequenceNumber" not in queue.send_message(MessageBody="job")
    queue.send_message(MessageBody="job")
    assert bodies(queue.take(2)) == ["job", "job"]
    refused("QueueNameExists", create_fifo, "old.fifo")


identities()
dead_letters()
refusals()
earlier_queue()
print("ok")
