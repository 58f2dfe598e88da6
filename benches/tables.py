"""Measures Iceberg tables on one node, with a directory as its store. It prints a line for each figure.

usage: tables.py DRAVE [conversion|query|memory|files|producer]...
It needs the packages of tests/clients/requirements.txt, and a few GiB in TMPDIR.
"""

import json
import os
import random
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf import descriptor_pb2, message_factory

DRAVE = sys.argv[1]
# Several row groups pass before a value repeats, so repetition does not help the compression.
DISTINCT_ORDERS = 120_000
TOPIC_BYTES = 400_000_000
ROUNDS = 3
TEXTS = ["id", "customer", "email", "country", "city", "street", "currency", "status", "channel", "payment", "note"]
LONGS = ["created", "updated", "account", "cents", "tax", "quantity", "points"]
DOUBLES = ["latitude", "longitude"]


class Node:
    def __init__(self, bootstrap: str, registry: str, pid: int) -> None:
        self.bootstrap, self.registry, self.process = bootstrap, registry, Path(f"/proc/{pid}")

    def drave(self, words: str) -> str:
        command = [DRAVE, *words.split(), "--bootstrap", self.bootstrap]
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout

    def producer(self, linger_ms: int = 20) -> Producer:
        return Producer({"bootstrap.servers": self.bootstrap, "linger.ms": linger_ms})

    def cpu_seconds(self) -> float:
        fields = (self.process / "stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def anonymous_mib(self) -> float:
        status = dict(line.split(":", 1) for line in (self.process / "status").read_text().splitlines())
        return int(status["RssAnon"].split()[0]) / 1024

    def tables(self) -> list[dict[str, Any]]:
        return [json.loads(line) for line in self.drave("table list -o json").splitlines()]

    def is_complete(self) -> bool:
        return all(table["lag"] == 0 for table in self.tables())

    def query(self, topic: str) -> int:
        with urllib.request.urlopen(f"{self.registry}/iceberg/v1/namespaces/topics/tables/{topic}") as response:
            return int(json.load(response)["metadata"]["snapshots"][-1]["summary"]["total-records"])


@contextmanager
def disposable_node() -> Iterator[Node]:
    with subprocess.Popen([DRAVE, "dev"], stdout=subprocess.PIPE) as server:
        try:
            assert server.stdout
            described = json.loads(server.stdout.readline())
            yield Node(described["bootstrap_servers"], described["schema_registry_url"], described["nodes"][0]["pid"])
        finally:
            server.terminate()


@contextmanager
def durable_node() -> Iterator[Node]:
    """It syncs its log and its store, as by default. It takes no backups, which would run beside both measurements."""
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
        bootstrap, registry = (f"127.0.0.1:{it.getsockname()[1]}" for it in [one, other])
    with tempfile.TemporaryDirectory() as folder:
        settings = [f"listeners=PLAINTEXT://{bootstrap}", f"drave.schema.registry.listeners={registry}"]
        settings += [f"log.dirs={folder}/log", f"drave.remote.storage.url=file://{folder}/store"]
        settings += ["drave.http.listeners=", "drave.backup.interval.ms=0"]
        with subprocess.Popen([DRAVE, *(f"--override={it}" for it in settings)], stderr=subprocess.DEVNULL) as server:
            try:
                node = Node(bootstrap, f"http://{registry}", server.pid)
                node.drave("ready --wait 30s")
                yield node
            finally:
                server.terminate()


def order(rng: random.Random, nth: int) -> dict[str, Any]:
    customer = rng.randrange(1_000_000)
    texts = [f"{rng.getrandbits(128):032x}", f"customer-{customer}", f"user{customer}@example.com"]
    texts += [f"C{rng.randrange(40)}", f"City {rng.randrange(500)}", f"{rng.randrange(200)} Street {customer % 9000}"]
    texts += [rng.choice(it.split()) for it in ["EUR USD GBP", "new paid shipped", "web app store", "card invoice"]]
    texts += [rng.choice(["", "leave it at the door", "gift wrap, please"])]
    now = 1_800_000_000_000 + 7 * nth
    longs = [now, now + rng.randrange(9999), customer, *(rng.randrange(limit) for limit in [99_999, 9999, 9, 500])]
    return {
        **dict(zip(TEXTS + LONGS + DOUBLES, [*texts, *longs, rng.uniform(-90, 90), rng.uniform(-180, 180)])),
        "items": [{"sku": f"sku-{rng.randrange(20_000)}", "count": rng.randrange(5)} for _ in range(rng.randrange(5))],
        "tags": rng.sample(["sale", "express", "returning", "bulk"], rng.randrange(3)),
        "labels": {"campaign": f"c{rng.randrange(30)}", "device": rng.choice(["phone", "laptop"])},
    }


def columns(text: Any, long: Any, double: Any) -> dict[str, Any]:
    return dict.fromkeys(TEXTS, text) | dict.fromkeys(LONGS, long) | dict.fromkeys(DOUBLES, double)


def avro(registry: SchemaRegistryClient) -> Callable[..., Any]:
    def record(name: str, fields: dict[str, Any]) -> dict[str, Any]:
        return {"type": "record", "name": name, "fields": [{"name": k, "type": v} for k, v in fields.items()]}

    fields = columns("string", "long", "double")
    fields["items"] = {"type": "array", "items": record("Item", {"sku": "string", "count": "int"})}
    fields |= {"tags": {"type": "array", "items": "string"}, "labels": {"type": "map", "values": "string"}}
    return AvroSerializer(registry, json.dumps(record("Order", fields)))


def protobuf(registry: SchemaRegistryClient) -> Callable[..., Any]:
    field = descriptor_pb2.FieldDescriptorProto
    file = descriptor_pb2.FileDescriptorProto(name="order.proto", syntax="proto3")

    def fill(message: Any, fields: dict[str, Any], label: int = field.LABEL_OPTIONAL) -> Any:
        for name, kind in fields.items():
            typed = {"type": field.TYPE_MESSAGE, "type_name": kind} if isinstance(kind, str) else {"type": kind}
            message.field.add(name=name, number=len(message.field) + 1, label=label, **typed)
        return message

    text = field.TYPE_STRING
    message = fill(file.message_type.add(name="Order"), columns(text, field.TYPE_INT64, field.TYPE_DOUBLE))
    fill(message, {"items": ".Order.Item", "tags": text, "labels": ".Order.LabelsEntry"}, field.LABEL_REPEATED)
    fill(message.nested_type.add(name="Item"), {"sku": text, "count": field.TYPE_INT32})
    fill(message.nested_type.add(name="LabelsEntry"), {"key": text, "value": text}).options.map_entry = True
    kind = message_factory.GetMessages([file])["Order"]
    serialize = ProtobufSerializer(kind, registry)
    return lambda value, context: serialize(kind(**value), context)


def json_schema(registry: SchemaRegistryClient) -> Callable[..., Any]:
    text, integer = {"type": "string"}, {"type": "integer"}
    fields = columns(text, integer, {"type": "number"})
    fields["items"] = {"type": "array", "items": {"type": "object", "properties": {"sku": text, "count": integer}}}
    fields |= {"tags": {"type": "array", "items": text}, "labels": {"type": "object", "additionalProperties": text}}
    schema = json.dumps({"title": "Order", "type": "object", "properties": fields})
    return JSONSerializer(schema, registry, conf={"validate": False})


def orders(node: Node, format: Callable[[SchemaRegistryClient], Callable[..., Any]]) -> list[bytes]:
    serialize, rng = format(SchemaRegistryClient({"url": node.registry})), random.Random(1)
    context = SerializationContext("orders", "value")
    return [serialize(order(rng, nth), context) for nth in range(DISTINCT_ORDERS)]


def send(producer: Producer, topic: str, values: list[bytes]) -> None:
    for nth, value in enumerate(values):
        producer.produce(topic, value)
        if nth % 50_000 == 0:
            producer.flush()
    producer.flush()


def fill_topic(node: Node, values: list[bytes]) -> int:
    """Returns the size of the values."""
    size = sum(map(len, values))
    node.drave("topic create orders")
    send(node.producer(), "orders", values * (TOPIC_BYTES // size))
    return size * (TOPIC_BYTES // size)


def conversion() -> None:
    for format in [avro, protobuf, json_schema]:
        with disposable_node() as node:
            size, rates = fill_topic(node, orders(node, format)), []
            for _ in range(ROUNDS):
                before = node.cpu_seconds()
                node.drave("table create orders")
                while not node.is_complete():
                    time.sleep(0.5)
                rates.append(round(size / (node.cpu_seconds() - before) / 1e6))
                [table] = node.tables()
                assert table["undecoded"] == 0
                node.drave("table drop orders --yes")
            share, each = table["size_bytes"] / size, size // table["rows"]
            print(f"{format.__name__}: {sorted(rates)} MB per CPU second; {each} bytes each; files take {share:.0%}")


def produce_and_query(node: Node, count: int, pause: float) -> Iterator[float]:
    """Yields the time of each query."""
    node.drave("topic create quiet --partitions 6 --config drave.table.value=text")
    producer = node.producer(0)
    for nth in range(count):
        time.sleep(pause)
        send(producer, "quiet", [b"record"])
        begun = time.monotonic()
        assert node.query("quiet") == nth + 1
        yield time.monotonic() - begun


def query() -> None:
    for pause in [1.5, 0]:
        with disposable_node() as node:
            times = [1000 * seconds for seconds in produce_and_query(node, 20, pause)]
            print(f"query, {pause} s after the last: median {statistics.median(times):.0f} ms, max {max(times):.0f} ms")


def files() -> None:
    with disposable_node() as node:
        counts = [node.tables()[0]["files"] for _ in produce_and_query(node, 1000, 0)]
        print(f"files after 1,000 commits: {counts[-1]}; at most {max(counts)}")


def memory() -> None:
    """Each topic has 10 MB when all tables are turned on, and gets more while they catch up."""
    with disposable_node() as node:
        values, topics, producer = orders(node, avro), [f"t{nth}" for nth in range(100)], node.producer()

        def add(count: int) -> float:
            peak = 0.0
            for topic in topics:
                send(producer, topic, values[:count])
                peak = max(peak, node.anonymous_mib())
            return peak

        node.drave(f"topic create {' '.join(topics)} --config drave.table.commit.ms=1000")
        before, peak = add(42_000), 0.0
        for topic in topics:
            node.drave(f"topic set {topic} drave.table.value=schema")
            peak = max(peak, node.anonymous_mib())
        peak = max(peak, *(add(500) for _ in range(10)))
        while not node.is_complete():
            peak = max(peak, node.anonymous_mib())
        print(f"memory with 100 busy topics: {before:.0f} MiB, and {peak:.0f} MiB with their tables")


def p99_ms(producer: Producer, seconds: float) -> float:
    """Of one record per millisecond, with acks=all."""
    times: list[float] = []
    begun = time.monotonic()
    for nth in range(int(1000 * seconds)):
        producer.produce("live", bytes(200), on_delivery=lambda _, record: times.append(record.latency() or 0))
        producer.poll(0)
        time.sleep(max(0, begun + nth / 1000 - time.monotonic()))
    producer.flush()
    return 1000 * statistics.quantiles(times, n=100)[98]


def latencies(node: Node) -> str:
    values = orders(node, avro)
    size = fill_topic(node, values)
    send(node.producer(), "orders", values * (2 * size // sum(map(len, values))))
    node.drave("topic create live")
    client, alone, beside = node.producer(0), [], []
    p99_ms(client, 2)
    for _ in range(ROUNDS):
        os.sync()
        alone.append(round(p99_ms(client, 6), 2))
        node.drave("table create orders")
        beside.append(round(p99_ms(client, 6), 2))
        assert not node.is_complete(), "the backfill has ended early"
        node.drave("table drop orders --yes")
        time.sleep(2)
    return f"{sorted(alone)} ms, and {sorted(beside)} ms beside a backfill"


def producer() -> None:
    for start in [disposable_node, durable_node]:
        with start() as node:
            print(f"p99 of a producer on a {start.__name__.replace('_', ' ')}: {latencies(node)}")


MEASUREMENTS = {it.__name__: it for it in [conversion, query, memory, files, producer]}
for name in sys.argv[2:] or MEASUREMENTS:
    MEASUREMENTS[name]()
