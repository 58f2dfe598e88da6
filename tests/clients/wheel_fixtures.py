"""The tests of a user of the wheel. tests/nodes/packaging/wheel.rs runs them with pytest."""

import os
import signal
import time

import boto3
import pytest
from confluent_kafka import Consumer, Producer
from drave import Cluster, DraveError


def consume(cluster: Cluster, topic: str, count: int) -> list[bytes | None]:
    settings = {"bootstrap.servers": cluster.bootstrap_servers, "group.id": topic, "auto.offset.reset": "earliest"}
    consumer = Consumer(settings)
    consumer.subscribe([topic])
    values: list[bytes | None] = []
    deadline = time.monotonic() + 60
    while len(values) < count and time.monotonic() < deadline:
        values += [message.value() for message in consumer.consume(count, 0.1) if not message.error()]
    consumer.close()
    return values


@pytest.mark.parametrize("value", ["first run", "zweite Ausführung"])
def test_each_test_has_an_empty_topic(drave: Cluster, drave_topic: str, value: str) -> None:
    drave.run("produce", drave_topic, input=f"{value}\n")
    assert consume(drave, drave_topic, 1) == [value.encode()]

    # Text stays as it is next to a binary record.
    binary = b"\x00\xff\xc3(".decode(errors="surrogateescape")
    drave.run("produce", drave_topic, input=f"{binary}\n")
    assert drave.run("consume", drave_topic, "--from=start", "--exit") == f"{value}\n{binary}\n"


def test_no_record_is_lost_when_the_leader_is_killed(drave_cluster: Cluster) -> None:
    drave_cluster.create_topic("orders")
    leader = drave_cluster.leader("orders")
    producer = Producer({"bootstrap.servers": drave_cluster.bootstrap_servers, "enable.idempotence": True})
    values = [str(number).encode() for number in range(3000)]
    errors: list[object] = []
    for number, value in enumerate(values):
        producer.produce("orders", value, on_delivery=lambda error, _: errors.append(error))
        if number == 1000:
            assert producer.flush(60) == 0
        if number == 2000:
            drave_cluster.kill(leader)
    assert producer.flush(60) == 0
    assert errors == [None] * len(values)
    assert [node.id for node in drave_cluster.nodes if node.pid is None] == [leader]
    successor = drave_cluster.leader("orders")
    assert successor != leader

    # The first leader is in sync again, so another node may go.
    drave_cluster.start(leader)
    drave_cluster.stop(successor)
    assert consume(drave_cluster, "orders", len(values)) == values
    assert len(drave_cluster.run("consume", "orders", "--from=start", "--exit").splitlines()) == len(values)


def test_an_sqs_client_receives_a_job(drave: Cluster) -> None:
    assert drave.sqs_url
    keys = {"aws_access_key_id": "any", "aws_secret_access_key": "any"}
    sqs = boto3.client("sqs", endpoint_url=drave.sqs_url, region_name="us-east-1", **keys)
    url = sqs.create_queue(QueueName="mails")["QueueUrl"]
    drave.run("produce", "mails", input="ann\n")
    assert sqs.receive_message(QueueUrl=url, WaitTimeSeconds=20)["Messages"][0]["Body"] == "ann"


def test_mistakes_raise_errors(drave: Cluster) -> None:
    with pytest.raises(DraveError, match="num.partitions"):
        Cluster(settings={"num.partitions": "many"})
    with pytest.raises(DraveError, match="from 1 to 1"):
        drave.kill(2)
    with pytest.raises(DraveError, match="missing"):
        drave.leader("missing")


def test_an_interrupted_command_does_not_answer_the_next(drave_cluster: Cluster) -> None:
    drave_cluster.kill(3)
    frozen = [node.pid for node in drave_cluster.nodes if node.pid]
    # Node 3 cannot start while the others are frozen.
    for pid in frozen:
        os.kill(pid, signal.SIGSTOP)
    signal.signal(signal.SIGALRM, signal.default_int_handler)
    with pytest.raises(KeyboardInterrupt):
        signal.alarm(1)
        drave_cluster.start(3)
    for pid in frozen:
        os.kill(pid, signal.SIGCONT)
    drave_cluster.kill(2)
    assert [node.id for node in drave_cluster.nodes if node.pid is None] == [2]


def test_closing_removes_the_data() -> None:
    with Cluster(topics={"orders": 2}, settings={"auto.create.topics.enable": False}) as cluster:
        assert cluster.leader("orders", 1) == 1
        assert cluster.directory.is_dir()
    assert not cluster.directory.exists()
    assert "ready on" in cluster.log()
    with pytest.raises(DraveError, match="closed"):
        cluster.start(1)


def test_that_fails(drave_topic: str) -> None:
    pytest.fail(f"the report should show the log of the node with {drave_topic}")
