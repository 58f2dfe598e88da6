"""The kinds of churn. Each leaves only state that the cluster must forget."""

import json
import struct
import time
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from . import wire
from .cluster import PASSWORD, TOPIC, Cluster, Node, RunError, call_http, wait_for
from .wire import EMPTY, NO_TAGS, NULL, Producer, array, compact_array, compact_string, int16, int32, int64, string

TIMEOUT = int32(wire.TIMEOUT_MS)
# Longer than the pause between two passes of a mirror.
OFFSET_RETENTION_MS = 4000
SCHEDULE = "events.later"
# A schedule topic deletes delivered records only once a minute, and would have a segment for each second until then.
SCHEDULE_SEGMENT_MS = "30000"


def random_names(count: int) -> list[str]:
    return [str(uuid.uuid4()) for _ in range(count)]


def new_producers(cluster: Cluster, ids: list[str | None]) -> list[Producer]:
    requests = [(string(name) if name else wire.NULL_STRING) + TIMEOUT for name in ids]
    granted = (struct.unpack_from(">qh", response, 6) for response in cluster.ask(wire.INIT_PRODUCER_ID, requests))
    return [Producer(number, epoch, name) for (number, epoch), name in zip(granted, ids, strict=True)]


def commit(cluster: Cluster, groups: list[str], topic: str = TOPIC, retention_ms: int = OFFSET_RETENTION_MS) -> None:
    rest = int32(-1) + string("") + int64(retention_ms) + wire.first_partition(topic, int64(0) + string(""))
    cluster.ask(wire.OFFSET_COMMIT, [string(group) + rest for group in groups])


def producers(cluster: Cluster, count: int) -> None:
    """Idempotent producers that send one record each."""
    cluster.ask(wire.PRODUCE, [producer.produce(TOPIC) for producer in new_producers(cluster, [None] * count)])


def transactions(cluster: Cluster, count: int) -> None:
    """A tenth is aborted. The ids repeat, because a coordinator looks for expired ones only every ten minutes."""
    writers = new_producers(cluster, [f"writer-{number}" for number in range(count)])
    heads = [string(writer.transactional_id or "") + writer.id_and_epoch() for writer in writers]
    cluster.ask(wire.ADD_PARTITIONS_TO_TXN, [head + wire.first_partition(TOPIC) for head in heads])
    cluster.ask(wire.PRODUCE, [writer.produce(TOPIC) for writer in writers])
    cluster.ask(wire.END_TXN, [head + bytes([number % 10 > 0]) for number, head in enumerate(heads)])


def classic_groups(cluster: Cluster, count: int) -> None:
    groups = random_names(count)
    protocol = string("range") + wire.sized(int16(0) + array(string(TOPIC)) + wire.sized(b""))
    join = TIMEOUT + TIMEOUT + string("") + string("consumer") + array(protocol)
    responses = cluster.ask(wire.JOIN_GROUP, [string(group) + join for group in groups])
    syncs, leaves = [], []
    for group, response in zip(groups, responses, strict=True):
        # The only member is the leader, whose id follows the generation and the protocol.
        generation, rest = response[6:10], response[10 + len(string("range")) :]
        member = rest[: 2 + int.from_bytes(rest[:2], "big")]
        assignment = wire.sized(int16(0) + array() + wire.sized(b""))
        syncs.append(string(group) + generation + member + array(member + assignment))
        leaves.append(string(group) + member)
    cluster.ask(wire.SYNC_GROUP, syncs)
    cluster.ask(wire.LEAVE_GROUP, leaves)
    commit(cluster, groups)


def pass_through(cluster: Cluster, heartbeat: wire.Api, groups: list[str], join: bytes, leave: bytes) -> None:
    """A new member joins and leaves each group. The arguments are the fields after the member epoch."""
    members = [compact_string(group) + compact_string(str(uuid.uuid4())) for group in groups]
    cluster.ask(heartbeat, [member + int32(0) + join for member in members])
    unknown_member = 25
    cluster.ask(heartbeat, [member + int32(-1) + leave for member in members], unknown_member)


def consumer_groups(cluster: Cluster, count: int) -> None:
    """As many members also pass through one lasting group."""
    groups = random_names(count)
    join = NULL * 2 + TIMEOUT + compact_array(compact_string(TOPIC)) + NULL * 2 + EMPTY
    leave = NULL * 2 + int32(-1) + NULL * 4
    pass_through(cluster, wire.CONSUMER_HEARTBEAT, groups, join, leave)
    commit(cluster, groups)
    commit(cluster, ["lasting"], retention_ms=-1)
    for done in range(0, count, 50):
        pass_through(cluster, wire.CONSUMER_HEARTBEAT, ["lasting"] * min(50, count - done), join, leave)


def streams_groups(cluster: Cluster, count: int) -> None:
    groups = random_names(count)
    subtopology = compact_string("0") + compact_array(compact_string(TOPIC)) + EMPTY * 5 + NO_TAGS
    topology = wire.STRUCT + int32(0) + compact_array(subtopology) + NO_TAGS
    head, tail = int32(0) + NULL * 2, NULL * 2 + b"\0"
    join = head + TIMEOUT + topology + EMPTY * 3 + compact_string("process") + wire.NULL_STRUCT + EMPTY + tail
    leave = head + int32(-1) + wire.NULL_STRUCT + NULL * 4 + wire.NULL_STRUCT + NULL + tail
    pass_through(cluster, wire.STREAMS_HEARTBEAT, groups, join, leave)
    commit(cluster, groups)


def share_groups(cluster: Cluster, count: int) -> None:
    """Share groups never expire, so they are deleted."""
    groups, group_id_not_found = random_names(count), 69
    pass_through(cluster, wire.SHARE_HEARTBEAT, groups, NULL + compact_array(compact_string(TOPIC)), NULL * 2)
    cluster.ask(wire.DELETE_GROUPS, [array(string(group)) for group in groups], group_id_not_found)


def logins(cluster: Cluster, count: int) -> None:
    """Each client has its own id, and abandons a fetch session. A quarter has an unknown user name."""
    partition = int64(0) + int64(-1) + int32(1000)
    limits = int32(-1) + int32(0) + int32(0) + int32(1000) + b"\0"
    new_session = limits + int32(0) + int32(0) + wire.first_partition(TOPIC, partition) + array()
    for number, client_id in enumerate(random_names(count)):
        user = client_id if number % 4 == 3 else "app"
        login = wire.sized(f"\0{user}\0{PASSWORD}".encode())
        requests = [(wire.SASL_HANDSHAKE, string("PLAIN")), (wire.SASL_AUTHENTICATE, login)]
        requests += [(wire.FETCH, new_session)] if user == "app" else []
        responses = wire.exchange(cluster.standby.sasl_port, requests, client_id)
        if (wire.error_code(wire.SASL_AUTHENTICATE, responses[1]) == 0) != (user == "app"):
            raise RunError(f"the login of {user} has the wrong outcome")


def topics(cluster: Cluster, count: int) -> None:
    """Each has a record and a group when it is deleted."""
    names, unknown_topic = random_names(count), 3
    for name in names:
        cluster.create_topic(name)
        cluster.ask(wire.PRODUCE, [Producer().produce(name)])
        commit(cluster, [name], name, retention_ms=-1)
    cluster.ask(wire.DELETE_TOPICS, [array(string(name)) + TIMEOUT for name in names], unknown_topic)


def call_sqs(cluster: Cluster, action: str, **fields: object) -> Any:
    headers = {"X-Amz-Target": f"AmazonSQS.{action}", "Content-Type": "application/x-amz-json-1.0"}
    deadline = time.monotonic() + wire.TIMEOUT_SECONDS
    while True:
        try:
            return json.loads(call_http(cluster.nodes[0].sqs_port, "/", json.dumps(fields), headers))
        except OSError:
            # Like the SDKs, during an election.
            if time.monotonic() > deadline:
                raise
            time.sleep(0.5)


def jobs(cluster: Cluster, count: int) -> None:
    """SQS messages, of which a tenth is delayed."""
    queue = call_sqs(cluster, "CreateQueue", QueueName="jobs")["QueueUrl"]
    batch = [{"Id": str(number), "MessageBody": "job", "DelaySeconds": int(number == 0)} for number in range(10)]
    for _ in range(0, count, len(batch)):
        call_sqs(cluster, "SendMessageBatch", QueueUrl=queue, Entries=batch)
    cluster.nodes[0].command("topic", "set", "delay.sqs.jobs", f"segment.ms={SCHEDULE_SEGMENT_MS}")
    while received := call_sqs(cluster, "ReceiveMessage", QueueUrl=queue, MaxNumberOfMessages=10).get("Messages"):
        receipts = [{"Id": str(number), "ReceiptHandle": it["ReceiptHandle"]} for number, it in enumerate(received)]
        call_sqs(cluster, "DeleteMessageBatch", QueueUrl=queue, Entries=receipts)


def schedules(cluster: Cluster, count: int) -> None:
    """Delayed records, each with its own key."""
    cluster.create_topic(SCHEDULE, {"drave.schedule.target": TOPIC, "segment.ms": SCHEDULE_SEGMENT_MS})
    delay = [("drave.delay.ms", "1000")]
    cluster.ask(wire.PRODUCE, [Producer().produce(SCHEDULE, key, delay) for key in random_names(count)])


def await_deliveries(cluster: Cluster) -> None:
    wait_for("the scheduled records", lambda: cluster.metric("drave_schedule_records_waiting") == 0)


def mirror(cluster: Cluster, count: int) -> None:
    """The standby copies the records and the groups of every churn, and these."""
    if not cluster.standby.command("mirror", "list"):
        source = f"127.0.0.1:{cluster.nodes[0].port}"
        cluster.standby.command("mirror", "create", "m", "--from-bootstrap", source, "--topic", TOPIC, "--yes")
    cluster.ask(wire.PRODUCE, [Producer().produce(TOPIC)] * count)
    commit(cluster, random_names(count))


def await_copies(cluster: Cluster) -> None:
    def end(node: Node) -> list[str]:
        return [line for line in node.samples() if line.startswith(f'kafka_log_log_logendoffset{{topic="{TOPIC}"')]

    wait_for("the mirror", lambda: end(cluster.standby) == end(cluster.nodes[0]) != [])


def crashes(cluster: Cluster, _count: int) -> None:
    """Always of the same node, so that the others age."""
    cluster.nodes[-1].kill()
    cluster.nodes[-1].start()
    cluster.wait_until_ready()


@dataclass(frozen=True)
class Churn:
    run: Callable[[Cluster, int], None]
    # In each round, at scale 1.
    count: int
    # Waits for the work that the cluster does in the background.
    finish: Callable[[Cluster], None] = lambda _: None


CHURNS = {
    "producers": Churn(producers, 5000),
    "transactions": Churn(transactions, 300),
    "topics": Churn(topics, 10),
    "logins": Churn(logins, 400),
    "jobs": Churn(jobs, 500),
    "schedules": Churn(schedules, 2000, await_deliveries),
    "share-groups": Churn(share_groups, 200),
    "classic-groups": Churn(classic_groups, 400),
    "consumer-groups": Churn(consumer_groups, 400),
    "streams-groups": Churn(streams_groups, 400),
    "mirror": Churn(mirror, 400, await_copies),
    "crashes": Churn(crashes, 1),
}
