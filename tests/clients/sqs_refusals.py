"""Sends requests that one node must refuse, in the form that the SDKs expect.

usage: sqs_refusals.py URL
"""

import base64
import json
from typing import Any
from xml.etree import ElementTree

from crc32c import crc32c
from sqs_support import (
    HOUR,
    RECEIPT_LAYOUT,
    URLS,
    Message,
    Queue,
    RoundRobin,
    bodies,
    catch_up,
    create,
    drave,
    entries,
    exchange,
    headers_for,
    receipt_of,
    receipts,
    refused,
    values_in,
)

UNSUPPORTED = ["AddPermission", "RemovePermission"]
JOB = b'{"QueueUrl": "jobs", "MessageBody": "job"}'
SEND = headers_for("SendMessage")

sqs = RoundRobin()


def refused_http(code: str, headers: dict[str, str], body: Any, method: str = "POST") -> str:
    response, text = exchange(method, URLS[0], headers, body)
    assert 400 <= response.status < 500 and len(text) < 2000, text
    assert json.loads(text)["__type"] == f"com.amazonaws.sqs#{code}", text
    assert response.headers["x-amzn-query-error"].endswith(f"{code};Sender")
    assert "Access-Control-Allow-Origin" not in response.headers
    return text


def other_protocols() -> None:
    for origin in ("https://example.com", "null", URLS[0]):
        for method in ("OPTIONS", "POST"):
            assert "Origin" in refused_http("AccessDenied", SEND | {"Origin": origin}, JOB, method)
    refused_http("InvalidAction", SEND, JOB, "GET")
    refused_http("InvalidAction", SEND | {"Content-Type": "text/plain"}, JOB)
    form = {"Content-Type": "application/x-www-form-urlencoded; charset=utf-8"}
    response, text = exchange("POST", URLS[0], form, "Action=SendMessage&QueueUrl=jobs&MessageBody=job")
    assert response.status == 400 and "upgrade" in ElementTree.fromstring(text).findtext("Error/Message", "")


def unsupported(queue: Queue) -> None:
    for action in UNSUPPORTED:
        assert action in refused_http("UnsupportedOperation", headers_for(action), JOB)
    for name in ("RedrivePolicy", "Policy", "FifoQueue", "KmsMasterKeyId", "MaximumMessageSize", "Unknown"):
        attributes = {"DelaySeconds": "5", name: "1"}
        code = "InvalidAttributeName" if name == "Unknown" else "InvalidAttributeValue"
        assert name in refused(code, queue.set_queue_attributes, Attributes=attributes)
        assert name in refused(code, create, sqs, "new", **attributes)
    assert "Unknown" in refused("InvalidAttributeName", queue.attributes, "Unknown")
    assert ".fifo" in refused("InvalidParameterValue", create, sqs, "new.fifo")
    assert "tag" in refused("InvalidParameterValue", sqs.create_queue, QueueName="new", tags={"": "b"})
    error = refused("InvalidParameterValue", queue.send_message, MessageBody="job", MessageDeduplicationId="1")
    assert "MessageDeduplicationId" in error
    refused("QueueNameExists", create, sqs, "jobs", DelaySeconds="5")
    refused("QueueDoesNotExist", sqs.get_queue_url, QueueName="new")
    assert queue.attributes("DelaySeconds") == {"DelaySeconds": "0"}


def malformed(queue: Queue) -> None:
    for body in (JOB[:-1], JOB + b"}", b'{"QueueUrl": 1}', b'{"QueueUrl": "\xff"}', b'{"a":' + b"[" * 100_000):
        refused_http("SerializationException", SEND, body)
    refused_http("MissingParameter", SEND, b"{}")
    refused("InvalidMessageContents", queue.send_message, MessageBody="\0")
    refused("InvalidParameterValue", queue.send_message, MessageBody="job", DelaySeconds=901)
    for name, most in {"MaxNumberOfMessages": 10, "WaitTimeSeconds": 20, "VisibilityTimeout": 12 * HOUR}.items():
        for value in (-1, most + 1):
            assert name in refused("InvalidParameterValue", queue.poll, **{name: value})
    refused("EmptyBatchRequest", queue.send_message_batch, Entries=[])
    refused("BatchEntryIdsNotDistinct", queue.send_message_batch, Entries=entries("job") * 2)


def oversized(queue: Queue) -> None:
    mebibyte = "x" * (1 << 20)
    refused("InvalidParameterValue", queue.send_message, MessageBody=mebibyte + "x")
    refused("BatchRequestTooLong", queue.send_message_batch, Entries=entries(mebibyte, "x"))
    refused("TooManyEntriesInBatchRequest", queue.send_message_batch, Entries=entries(*"x" * 11))
    padded = JOB + b" " * (7 << 20)
    refused_http("InvalidParameterValue", SEND, padded)
    # An iterator is sent in chunks, without a length.
    refused_http("InvalidParameterValue", SEND, iter([padded]))
    refused_http("InvalidParameterValue", headers_for("ReceiveMessage"), JOB + b" " * (16 << 10))


def forged(message: Message, **fields: int) -> Message:
    """A receipt for the queue `jobs` with a correct checksum."""
    data = RECEIPT_LAYOUT.pack(*receipt_of(message)._replace(**fields))
    data += crc32c(data + b"jobs").to_bytes(4, "big")
    return {"ReceiptHandle": base64.urlsafe_b64encode(data).decode().rstrip("=")}


def forged_receipts(queue: Queue) -> None:
    other = create(sqs, "other")
    for each in (queue, other):
        each.send_message(MessageBody="first")
    [message], [foreign] = queue.take(1), other.take(1)
    assert forged(message)["ReceiptHandle"] == message["ReceiptHandle"]
    wrong = [foreign, {"ReceiptHandle": "nonsense"}, {"ReceiptHandle": message["ReceiptHandle"][:-2]}]
    wrong += [forged(message, offset=offset) for offset in (1, 2**63 - 1)]
    wrong += [forged(message, epoch=7), forged(message, partition=7), forged(message, partition=-1)]
    for receipt in wrong:
        refused("ReceiptHandleIsInvalid", queue.delete, receipt)
    queue.hide(forged(message, holder=1), 0)
    assert queue.counts() == other.counts() == (0, 1, 0)
    outcome = queue.delete_message_batch(Entries=receipts([foreign, message]))
    assert outcome["Successful"] == [{"Id": "1"}]
    assert [(it["Id"], it["Code"], it["SenderFault"]) for it in outcome["Failed"]] == [
        ("0", "ReceiptHandleIsInvalid", True)
    ]

    # The first message of a new queue has the same offset and epoch.
    other.delete_queue()
    create(sqs, "other").send_message(MessageBody="new")
    refused("ReceiptHandleIsInvalid", other.delete, foreign)
    assert bodies(other.take(1)) == ["new"]


def stale_receipts(queue: Queue) -> None:
    queue.send_message(MessageBody="second")
    [stale], [current] = queue.take(1, VisibilityTimeout=1), queue.take(1)
    queue.hide(stale, 0)
    assert queue.poll() == []
    queue.delete(stale)
    queue.hide(current, 0)
    queue.delete(current)
    queue.await_counts(0, 0, 0)


def ordinary_topic() -> None:
    drave("topic create events")
    drave("produce events", b"event\n")
    topic = Queue(sqs, "events")
    refused("QueueNameExists", create, sqs, "events")
    refused("QueueDoesNotExist", topic.send_message, MessageBody="job")
    for action in (topic.poll, topic.purge_queue, topic.delete_queue):
        refused("QueueDoesNotExist", action)
    assert "QueueUrls" not in sqs.list_queues(QueueNamePrefix="events")
    assert values_in("events") == ["event"]


def second_group(queue: Queue) -> None:
    drave("queue create jobs --group auditors --yes")
    catch_up(sqs)
    queue.send_message(MessageBody="for both")
    for action in (queue.purge_queue, queue.delete_queue):
        assert "another group" in refused("UnsupportedOperation", action)
    queue.delete(*queue.take(1))
    assert "for both" in values_in("jobs")


def main() -> None:
    queue = create(sqs, "jobs")
    other_protocols()
    unsupported(queue)
    malformed(queue)
    oversized(queue)
    assert queue.counts() == (0, 0, 0)
    stale_receipts(create(sqs, "stale"))
    ordinary_topic()
    forged_receipts(queue)
    second_group(queue)
    print("ok")


main()
