"""Support for the SQS programs, whose first argument lists the endpoints of all nodes.

DRAVE_TEST_HOME is a directory with the command `drave`, and DRAVE_BOOTSTRAP is its cluster. DRAVE_TEST_CA has the
authority of HTTPS endpoints, and DRAVE_MONITORING_URLS the listeners for health checks and metrics.
"""

import base64
import itertools
import json
import os
import struct
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import closing
from http.client import HTTPConnection, HTTPResponse
from typing import Any, NamedTuple
from urllib.parse import urlsplit

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError
from limits import TIMEOUT

URLS = sys.argv[1].split(",")
MONITORING_URLS = os.environ.get("DRAVE_MONITORING_URLS", "").split(",")
AUTHORITY = os.environ.get("DRAVE_TEST_CA")
# A visibility timeout that no test outlasts.
HOUR = 3600
COUNTS = [f"ApproximateNumberOfMessages{kind}" for kind in ("", "NotVisible", "Delayed")]

Message = dict[str, Any]

# Neither this program nor its workers may use the developer's AWS account or proxy.
for variable in [name for name in os.environ if name.startswith("AWS_")]:
    del os.environ[variable]
os.environ.update(
    AWS_CONFIG_FILE=os.devnull, AWS_SHARED_CREDENTIALS_FILE=os.devnull, AWS_EC2_METADATA_DISABLED="true", no_proxy="*"
)


class RoundRobin:
    """A boto3 client that sends each request to the next node. It repeats none, which would hide errors."""

    def __init__(self, user: str = "any", secret: str = "any") -> None:
        config = Config(region_name="us-east-1", retries={"total_max_attempts": 1}, read_timeout=TIMEOUT)
        keys = {"aws_access_key_id": user, "aws_secret_access_key": secret}
        self.nodes = [boto3.client("sqs", endpoint_url=url, config=config, verify=AUTHORITY, **keys) for url in URLS]
        self.turns = itertools.cycle(self.nodes)

    def __getattr__(self, action: str) -> Any:
        return getattr(next(self.turns), action)


class Queue:
    def __init__(self, sqs: Any, url: str) -> None:
        self.sqs, self.url = sqs, url

    def __getattr__(self, action: str) -> Any:
        return lambda **parameters: getattr(self.sqs, action)(QueueUrl=self.url, **parameters)

    def poll(self, **parameters: Any) -> list[Message]:
        defaults = {
            "MaxNumberOfMessages": 10,
            "VisibilityTimeout": HOUR,
            "MessageSystemAttributeNames": ["All"],
            "MessageAttributeNames": ["All"],
        }
        return self.receive_message(**defaults | parameters).get("Messages", [])

    def take(self, count: int, **parameters: Any) -> list[Message]:
        """Waits for exactly so many messages, and sorts them by their bodies."""
        messages: list[Message] = []

        def has_all() -> bool:
            messages.extend(self.poll(WaitTimeSeconds=20, **parameters))
            return len(messages) >= count

        until(f"{count} messages from {self.url}", has_all)
        assert len(messages) == count, messages
        return sorted(messages, key=lambda message: message["Body"])

    def delete(self, message: Message) -> None:
        self.delete_message(ReceiptHandle=message["ReceiptHandle"])

    def hide(self, message: Message, seconds: int) -> None:
        self.change_message_visibility(ReceiptHandle=message["ReceiptHandle"], VisibilityTimeout=seconds)

    def attributes(self, *names: str) -> dict[str, str]:
        return self.get_queue_attributes(AttributeNames=names).get("Attributes", {})

    def counts(self) -> tuple[int, ...]:
        """The numbers of visible, hidden and delayed messages."""
        attributes = self.attributes(*COUNTS)
        return tuple(int(attributes[name]) for name in COUNTS)

    def await_counts(self, *counts: int) -> None:
        until(f"the counts {counts} of {self.url}", lambda: self.counts() == counts)


class Receipt(NamedTuple):
    """The fields of a receipt handle, without its checksum."""

    topic: bytes
    partition: int
    offset: int
    epoch: int
    holder: int


RECEIPT_LAYOUT = struct.Struct(">16siqiQ")


def receipt_of(message: Message) -> Receipt:
    return Receipt(*RECEIPT_LAYOUT.unpack_from(base64.urlsafe_b64decode(message["ReceiptHandle"] + "=")))


def create(sqs: Any, name: str, **attributes: str) -> Queue:
    return Queue(sqs, sqs.create_queue(QueueName=name, Attributes=attributes)["QueueUrl"])


def arn_of(name: str) -> str:
    return f"arn:aws:sqs:us-east-1:123456789012:{name}"


def redrive_policy(name: str, receives: int) -> str:
    return json.dumps({"deadLetterTargetArn": arn_of(name), "maxReceiveCount": receives}, separators=(",", ":"))


def last_move(sqs: Any, source: str, *statuses: str) -> dict[str, Any]:
    """Waits until the newest move task of a queue has one of these statuses."""

    def probe() -> dict[str, Any] | None:
        [task] = sqs.list_message_move_tasks(SourceArn=arn_of(source))["Results"]
        assert task["Status"] in ("RUNNING", "CANCELLING", *statuses), task
        return task if task["Status"] in statuses else None

    return until(f"a move task that is {statuses}", probe)


def bodies(messages: list[Message]) -> list[str]:
    return [message["Body"] for message in messages]


def receive_count(message: Message) -> int:
    return int(message["Attributes"]["ApproximateReceiveCount"])


def receipts(messages: list[Message], **more: Any) -> list[dict[str, Any]]:
    return [{"Id": str(nth), "ReceiptHandle": it["ReceiptHandle"], **more} for nth, it in enumerate(messages)]


def entries(*texts: str) -> list[dict[str, Any]]:
    return [{"Id": str(nth), "MessageBody": text} for nth, text in enumerate(texts)]


def error_of(action: Callable[..., Any], *arguments: Any, **parameters: Any) -> str:
    """Returns `TYPE: MESSAGE`, or an empty text after a success."""
    try:
        action(*arguments, **parameters)
    except ClientError as error:
        return "{QueryErrorCode}: {Message}".format(**error.response["Error"])
    return ""


def refused(code: str, action: Callable[..., Any], *arguments: Any, **parameters: Any) -> str:
    error = error_of(action, *arguments, **parameters)
    assert error.startswith(f"{code}:"), f"expected {code}, but got {error or 'a success'}"
    return error


def headers_for(action: str) -> dict[str, str]:
    return {"Content-Type": "application/x-amz-json-1.0", "X-Amz-Target": f"AmazonSQS.{action}"}


def exchange(method: str, url: str, headers: dict[str, str], body: Any = None) -> tuple[HTTPResponse, str]:
    with closing(HTTPConnection(urlsplit(url).netloc, timeout=TIMEOUT)) as connection:
        connection.request(method, urlsplit(url).path, body, headers)
        response = connection.getresponse()
        return response, response.read().decode()


def drave(words: str, stdin: bytes = b"") -> str:
    home = os.environ["DRAVE_TEST_HOME"]
    variables = {"HOME": home, "DRAVE_BOOTSTRAP": os.environ["DRAVE_BOOTSTRAP"]}
    return subprocess.check_output([f"{home}/drave", *words.split()], input=stdin, env=variables).decode()


def values_in(topic: str) -> list[str]:
    return drave(f"consume {topic} --from start --exit").splitlines()


def set_password(user: str, password: str) -> str:
    """Returns the user's secret access key, once all nodes accept it."""
    drave(f"user set {user}", f"{password}\n".encode())
    key_id, secret = drave(f"user sqs-secret {user}").split()
    assert key_id == user
    nodes = RoundRobin(user, secret).nodes
    until(f"the login of {user}", lambda: not any(error_of(node.list_queues) for node in nodes))
    return secret


def catch_up(sqs: RoundRobin) -> None:
    """A node reads the newest metadata before it lists the queues."""
    for node in sqs.nodes:
        node.list_queues()


def until(what: str, probe: Callable[[], Any], timeout: int = TIMEOUT) -> Any:
    deadline = time.monotonic() + timeout
    while not (result := probe()):
        assert time.monotonic() < deadline, f"waited {timeout} s for {what}"
        time.sleep(0.1)
    return result
