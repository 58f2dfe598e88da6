"""Checks signatures, ACLs and quotas on each node. Prints `secret TEXT` for each text that no log may contain.

usage: sqs_logins.py URLS
"""

import subprocess
from datetime import UTC, datetime, timedelta
from unittest.mock import patch

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from sqs_support import (
    COUNTS,
    URLS,
    Queue,
    RoundRobin,
    arn_of,
    bodies,
    catch_up,
    create,
    drave,
    entries,
    error_of,
    exchange,
    headers_for,
    last_move,
    receipts,
    redrive_policy,
    refused,
    set_password,
    until,
)

BODY = "a-confidential-job"


def signed(url: str, secret: str, headers: dict[str, str], minutes: int = 0) -> dict[str, str]:
    request = AWSRequest("POST", url, headers, b"{}")
    now = datetime.now(UTC) + timedelta(minutes=minutes)
    with patch("botocore.auth.get_current_datetime", return_value=now):
        SigV4Auth(Credentials("alice", secret), "sqs", "any-region").add_auth(request)
    print("secret", request.headers["Authorization"].rpartition("=")[2])
    return dict(request.headers)


def signatures(url: str, secret: str) -> None:
    unsigned = headers_for("ListQueues")
    valid = signed(url, secret, unsigned)
    for expected, headers, body in [
        ("", valid, "{}"),
        ("MissingAuthenticationToken", unsigned, "{}"),
        ("SignatureDoesNotMatch", signed(url, "wrong", unsigned), "{}"),
        ("SignatureDoesNotMatch", valid, "{ }"),
        ("SignatureDoesNotMatch", valid | headers_for("PurgeQueue"), "{}"),
        ("IncompleteSignature", signed(url, secret, {}) | unsigned, "{}"),
        ("RequestExpired", signed(url, secret, unsigned, -16), "{}"),
        ("RequestExpired", signed(url, secret, unsigned, 20), "{}"),
    ]:
        response, text = exchange("POST", url, headers, body)
        assert response.headers.get("x-amzn-query-error", "").split(";")[0] == expected, (expected, text)
    curl = ["curl", "-sSf", url, "-d", "{}", "--aws-sigv4", "aws:amz:us-east-1:sqs", "--user", f"alice:{secret}"]
    assert subprocess.check_output(curl + [f"-H{name}: {value}" for name, value in unsigned.items()]) == b"{}"


def permissions(alice: RoundRobin) -> None:
    queues = [Queue(node, "mails") for node in alice.nodes]
    for queue in queues:
        assert "QueueUrls" not in queue.sqs.list_queues()
        # The error does not reveal whether a queue exists.
        for name in ("mails", "missing"):
            refused("AccessDenied", queue.sqs.get_queue_url, QueueName=name)
        refused("AccessDenied", create, queue.sqs, "new")

    drave("acl add User:alice --operation read --topic mails")
    catch_up(alice)
    for queue in queues:
        assert len(queue.sqs.list_queues()["QueueUrls"]) == 1
        refused("AccessDenied", queue.poll)
        refused("AccessDenied", queue.send_message, MessageBody=BODY)
        refused("AccessDenied", queue.send_message_batch, Entries=entries(BODY))
        refused("AccessDenied", queue.attributes, "VisibilityTimeout")
        refused("AccessDenied", queue.list_queue_tags)

    drave("acl add User:alice --operation write --topic mails")
    drave("acl add User:alice --operation read --group mails")
    catch_up(alice)
    for queue in queues:
        # A sender may delay its messages, and a reader may see the settings of its group.
        queue.send_message(MessageBody=BODY, DelaySeconds=1)
        assert queue.attributes("VisibilityTimeout") == {"VisibilityTimeout": "30"}
        refused("AccessDenied", queue.set_queue_attributes, Attributes={"DelaySeconds": "1"})
        refused("AccessDenied", queue.tag_queue, Tags={"a": "b"})
        refused("AccessDenied", queue.purge_queue)
        refused("AccessDenied", queue.delete_queue)
        queue.delete(*queue.take(1))


def redrives(carol: RoundRobin) -> None:
    for name in ("jobs", "failed"):
        drave(f"queue create {name} --group {name}")
        drave(f"acl add User:carol --operation read --topic {name}")
        drave(f"acl add User:carol --operation read,alter-configs --group {name}")
    drave("produce jobs", b"job\n")
    catch_up(carol)
    jobs, policy = Queue(carol, "jobs"), {"RedrivePolicy": redrive_policy("failed", 1)}
    assert "Write" in refused("AccessDenied", jobs.set_queue_attributes, Attributes=policy)

    drave("acl add User:carol --operation write --topic failed")
    catch_up(carol)
    jobs.set_queue_attributes(Attributes=policy)
    catch_up(carol)
    jobs.hide(*jobs.take(1), 0)
    until("the dead letter", lambda: Queue(carol, "failed").attributes(COUNTS[0]) == {COUNTS[0]: "1"})
    for destination in ({}, {"DestinationArn": arn_of("jobs")}):
        error = refused("AccessDenied", carol.start_message_move_task, SourceArn=arn_of("failed"), **destination)
        assert "Write" in error

    drave("acl add User:carol --operation write --topic jobs")
    carol.start_message_move_task(SourceArn=arn_of("failed"))
    last_move(carol, "failed", "COMPLETED")
    assert bodies(jobs.take(1)) == ["job"]


def move_task_without_permissions(carol: RoundRobin) -> None:
    """The task ends although its user can no longer store that."""
    drave("produce failed", b"job\n" * 600)
    arns = {"SourceArn": arn_of("failed"), "DestinationArn": arn_of("jobs")}
    carol.start_message_move_task(**arns, MaxNumberOfMessagesPerSecond=1)
    drave("acl add User:carol --operation describe-configs --group failed")
    drave("acl delete User:carol --operation read,alter-configs --group failed")
    assert "permission" in last_move(carol, "failed", "FAILED")["FailureReason"]


def groups_as_queues(carol: RoundRobin) -> None:
    """A topic that only lists a group neither replaces nor blocks the group's queue."""
    drave("queue create jobs --group auditors")
    drave("topic create claim --config drave.queue.groups=auditors")
    catch_up(carol)
    refused("AccessDenied", Queue(carol, "auditors").poll)
    drave("acl add User:carol --operation read --group auditors")
    catch_up(carol)
    auditors = Queue(carol, "auditors")
    auditors.purge_queue()
    auditors.send_message(MessageBody="own")
    assert bodies(auditors.take(1)) == ["own"]
    refused("AccessDenied", auditors.delete_queue)


def receipt_of_another_user(alice: RoundRobin, bob: RoundRobin) -> None:
    own = Queue(alice, "mails")
    own.send_message(MessageBody=BODY)
    [message] = own.take(1)
    for queue in (Queue(node, "mails") for node in bob.nodes):
        refused("AccessDenied", queue.poll)
        refused("AccessDenied", queue.delete, message)
        refused("AccessDenied", queue.delete_message_batch, Entries=receipts([message]))
        refused("AccessDenied", queue.hide, message, 0)
    own.hide(message, 0)
    assert bodies(own.take(1)) == [BODY]


def quota(alice: RoundRobin, bob: RoundRobin) -> None:
    drave("quota set --user bob --client sqs producer_byte_rate=100")
    catch_up(bob)
    for node in bob.nodes:
        send = Queue(node, "mails").send_message
        error = until("the quota", lambda send=send: error_of(send, MessageBody="x" * 100_000))
        assert error.startswith("RequestThrottled"), error
        Queue(alice, "mails").send_message(MessageBody=BODY)


def await_refusal(sqs: RoundRobin) -> None:
    until("the refusal", lambda: all(error_of(it.list_queues).startswith("SignatureDoesNotMatch") for it in sqs.nodes))


def main() -> None:
    drave("queue create mails --group mails")
    drave("acl add User:bob --operation write --topic mails")
    drave("acl add User:bob --operation read --group mails")
    secrets = {user: set_password(user, "first-password") for user in ("alice", "bob")}
    alice, bob = (RoundRobin(*keys) for keys in secrets.items())
    for url in URLS:
        signatures(url, secrets["alice"])
    permissions(alice)
    redrives(RoundRobin("carol", set_password("carol", "first-password")))
    move_task_without_permissions(RoundRobin("carol", set_password("carol", "first-password")))
    groups_as_queues(RoundRobin("carol", set_password("carol", "first-password")))
    receipt_of_another_user(alice, bob)
    quota(alice, bob)

    # Both users still have open connections.
    renewed = set_password("alice", "second-password")
    await_refusal(alice)
    drave("user delete bob")
    await_refusal(bob)
    for user in ("ANONYMOUS", "nobody"):
        await_refusal(RoundRobin(user, renewed))
    for text in (*secrets.values(), renewed, "first-password", "second-password", BODY):
        print("secret", text)
    print("ok")


main()
