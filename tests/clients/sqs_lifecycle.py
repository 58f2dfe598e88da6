"""Uses the actions of workers and the features of queues, with each request on another node.

usage: sqs_lifecycle.py URLS
"""

import base64
import hashlib
import os
import time

from confluent_kafka import Producer
from limits import TIMEOUT
from sqs_support import (
    HOUR,
    URLS,
    Queue,
    RoundRobin,
    bodies,
    catch_up,
    create,
    drave,
    entries,
    receipts,
    receive_count,
    refused,
    until,
    values_in,
)

MEBIBYTE = "ä" * (1 << 19)
ATTRIBUTES = {
    "text": {"DataType": "String", "StringValue": "grüß"},
    "price": {"DataType": "Number.euro", "StringValue": "1.5"},
    "bytes": {"DataType": "Binary", "BinaryValue": b"\x00\xff"},
}

sqs = RoundRobin()


def from_command(name: str, options: str) -> Queue:
    drave(f"queue create {name} --group {name} {options}")
    catch_up(sqs)
    return Queue(sqs, sqs.get_queue_url(QueueName=name)["QueueUrl"])


def creation() -> Queue:
    queue = create(sqs, "jobs", VisibilityTimeout="45")
    for node, url in zip(sqs.nodes, URLS):
        expected = f"{url}/123456789012/jobs"
        assert node.get_queue_url(QueueName="jobs")["QueueUrl"] == expected
        assert node.create_queue(QueueName="jobs", tags={})["QueueUrl"] == expected
        assert node.list_queues(QueueNamePrefix="jo")["QueueUrls"] == [expected]
    defaults = {"DelaySeconds": "0", "MessageRetentionPeriod": "345600", "MaximumMessageSize": "1048576"}
    assert queue.attributes("All").items() >= (defaults | {"VisibilityTimeout": "45"}).items()
    queue.set_queue_attributes(Attributes={"VisibilityTimeout": str(HOUR)})
    drave("topic set jobs --partitions 3")
    catch_up(sqs)
    assert queue.attributes("VisibilityTimeout", "RedrivePolicy") == {"VisibilityTimeout": str(HOUR)}
    return queue


def round_trip(queue: Queue, body: str, delay: int, attributes: dict[str, dict]) -> None:
    begun = time.time()
    sent = queue.send_message(MessageBody=body, DelaySeconds=delay, MessageAttributes=attributes)
    [message] = queue.take(1)
    assert time.time() - begun >= delay
    assert (message["Body"], message["MessageId"], receive_count(message)) == (body, sent["MessageId"], 1)
    assert message["MD5OfBody"] == sent["MD5OfMessageBody"] == hashlib.md5(body.encode()).hexdigest()
    assert message.get("MessageAttributes", {}) == attributes
    assert message.get("MD5OfMessageAttributes") == sent.get("MD5OfMessageAttributes")
    queue.delete(message)


def batches(queue: Queue) -> None:
    texts = list("0123456789")
    keyed = [entry | {"MessageGroupId": entry["Id"]} for entry in entries(*texts)]
    assert len(queue.send_message_batch(Entries=keyed)["Successful"]) == 10
    queue.await_counts(10, 0, 0)
    messages = queue.take(10)
    assert (bodies(messages), queue.poll(), queue.counts()) == (texts, [], (0, 10, 0))
    assert (
        len(queue.change_message_visibility_batch(Entries=receipts(messages[:4], VisibilityTimeout=0))["Successful"])
        == 4
    )
    again = queue.take(4)
    assert [(it["Body"], receive_count(it)) for it in again] == [(text, 2) for text in texts[:4]]
    assert len(queue.delete_message_batch(Entries=receipts(again + messages[4:]))["Successful"]) == 10
    queue.await_counts(0, 0, 0)


def laravel() -> None:
    """Sends the parameters of Laravel 8's SqsQueue and SqsJob, which append the queue's name to a configured prefix."""
    queue = Queue(sqs, f"{URLS[0]}/your-account-id/jobs")

    def pop() -> list[dict]:
        return queue.receive_message(AttributeNames=["ApproximateReceiveCount"]).get("Messages", [])

    assert queue.send_message(MessageBody="job")["MessageId"]
    assert queue.attributes("ApproximateNumberOfMessages") == {"ApproximateNumberOfMessages": "1"}
    [job] = until("the job", pop)
    assert job["Attributes"] == {"ApproximateReceiveCount": "1"}
    queue.hide(job, 1)
    [job] = until("the released job", pop)
    assert receive_count(job) == 2
    queue.delete(job)
    queue.send_message(MessageBody="hidden")
    until("the next job", pop)
    queue.send_message(MessageBody="visible")
    queue.send_message(MessageBody="delayed", DelaySeconds=900)
    queue.await_counts(1, 1, 1)
    queue.purge_queue()
    assert pop() == []
    queue.await_counts(0, 0, 0)


def kafka_producer(queue: Queue) -> None:
    producer = Producer({"bootstrap.servers": os.environ["DRAVE_BOOTSTRAP"], "compression.type": "zstd"})
    for value in (None, b"\xff\x00", b"text"):
        producer.produce("jobs", value, key="ann", headers={"origin": "kafka"})
    assert producer.flush(TIMEOUT) == 0
    null, binary, text = messages = queue.take(3)
    assert bodies(messages) == ["", base64.b64encode(b"\xff\x00").decode(), "text"]
    assert [it["MessageAttributes"]["drave.sqs.encoding"]["StringValue"] for it in (null, binary)] == ["null", "base64"]
    assert text["MessageAttributes"] == {"origin": {"DataType": "String", "StringValue": "kafka"}}
    assert text["Attributes"]["MessageGroupId"] == "ann"
    assert len({it["MessageId"] for it in messages}) == 3
    queue.hide(text, 0)
    assert queue.take(1)[0]["MessageId"] == text["MessageId"]
    assert not queue.delete_message_batch(Entries=receipts(messages))["Failed"]


def fail_repeatedly(queue: Queue, body: str, attempts: int) -> None:
    queue.send_message(MessageBody=body)
    for attempt in range(1, attempts + 1):
        [message] = queue.take(1)
        assert receive_count(message) == attempt
        queue.hide(message, 0)


def unlimited_attempts(queue: Queue) -> None:
    # No broker allows a limit above 25.
    fail_repeatedly(queue, "stubborn", 26)
    queue.delete(*queue.take(1))


def dead_letters() -> None:
    queue = from_command("jobs", "--attempts 2")
    fail_repeatedly(queue, MEBIBYTE, 2)
    assert until("the dead letter", lambda: values_in("dlq.sqs.jobs")) == [MEBIBYTE]
    queue.await_counts(0, 0, 0)
    assert queue.poll() == []
    drave("group redrive jobs")
    [message] = queue.take(1)
    assert message["Body"] == MEBIBYTE
    queue.delete(message)


def expiry() -> None:
    queue = from_command("brief", "--ttl 1s")
    queue.send_message(MessageBody="expired")
    assert until("the dead letter", lambda: values_in("dlq.brief")) == ["expired"]
    assert queue.poll() == []


def order(queue: Queue) -> None:
    for body in ("a1", "a2", "b1", "b2"):
        queue.send_message(MessageBody=body, MessageGroupId=body[0])
    a1, b1 = queue.take(2)
    assert (bodies([a1, b1]), queue.poll()) == (["a1", "b1"], [])
    queue.hide(a1, 0)
    queue.delete(b1)
    again, b2 = queue.take(2)
    assert bodies([again, b2]) == ["a1", "b2"]
    # This deletion would let a2 start while another worker has a1.
    refused("ReceiptHandleIsInvalid", queue.delete, a1)
    assert queue.poll() == []
    queue.delete(again)
    assert bodies(queue.take(1)) == ["a2"]


def deletion(queue: Queue) -> None:
    queue.send_message(MessageBody="deleted with its queue")
    queue.delete_queue()
    catch_up(sqs)
    refused("QueueDoesNotExist", sqs.get_queue_url, QueueName="jobs")
    assert [word for word in drave("topic list").split() if word.endswith("jobs")] == ["dlq.sqs.jobs"]
    queue = create(sqs, "jobs")
    assert queue.attributes("VisibilityTimeout") == {"VisibilityTimeout": "30"}
    round_trip(queue, "a new queue", 0, {})


def main() -> None:
    queue = creation()
    for delay in (0, 1):
        round_trip(queue, '"<\U0001f600>"\n', delay, ATTRIBUTES)
        round_trip(queue, MEBIBYTE, delay, {})
    batches(queue)
    laravel()
    kafka_producer(queue)
    unlimited_attempts(queue)
    dead_letters()
    expiry()
    ordered = from_command("ordered", "--order key --retry-for forever")
    unlimited_attempts(ordered)
    order(ordered)
    deletion(queue)
    print("ok")


main()
