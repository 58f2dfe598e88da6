"""Three readers find in a table what Confluent's deserializers find in its topic, while its schemas change.

usage: tables.py BOOTSTRAP DRAVE REGISTRY_URL
"""

import datetime
import decimal
import functools
import json
import random
import subprocess
import sys

import confluent_kafka
import table_readers
from clients import TIMEOUT, check, same, until
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format

BOOTSTRAP, DRAVE, URL = sys.argv[1:]
REGISTRY = SchemaRegistryClient({"url": URL})
RANDOM = random.Random(1)
TEXTS = ["", "plain", "grüß 🙂", 'a"b\n']
BAD_VALUES = [b"", b"text", b"\0\0\0\x7f\x7fnobody's schema"]
# More than a merge takes.
ROUNDS = 11


def drave(words):
    command = [DRAVE, *words.split(), "--bootstrap", BOOTSTRAP]
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout


def some(make):
    return [make() for _ in range(RANDOM.randrange(3))]


def avro(version, conf):
    """Version 2 widens `n`, and adds a field to the items of a list."""

    def record(name, **fields):
        return {"type": "record", "name": name, "fields": [{"name": k, "type": v} for k, v in fields.items()]}

    item = record("Item", sku="string", **({"weight": "double"} if version > 1 else {}))
    schema = record(
        "Order",
        n="long" if version > 1 else "int",
        note=["null", "string"],
        state={"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]},
        price={"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2},
        day={"type": "int", "logicalType": "date"},
        at={"type": "long", "logicalType": "timestamp-millis"},
        blob="bytes",
        items={"type": "array", "items": item},
        tags={"type": "map", "values": {"type": "array", "items": "boolean"}},
    )
    serialize = AvroSerializer(REGISTRY, json.dumps(schema), conf=conf)

    def make(n, context):
        value = {
            "n": n,
            "note": RANDOM.choice([None, *TEXTS]),
            "state": RANDOM.choice(["NEW", "PAID"]),
            "price": decimal.Decimal(RANDOM.randrange(-(10**8), 10**8)).scaleb(-2),
            "day": datetime.date(1960, 1, 1) + datetime.timedelta(RANDOM.randrange(30000)),
            "at": datetime.datetime.fromtimestamp(RANDOM.randrange(2**31), datetime.UTC),
            "blob": RANDOM.randbytes(RANDOM.randrange(4)),
            "items": some(lambda: {"sku": RANDOM.choice(TEXTS), "weight": RANDOM.random()}),
            "tags": {text: some(lambda: RANDOM.random() < 0.5) for text in some(lambda: RANDOM.choice(TEXTS))},
        }
        return serialize(value, context)

    return make, AvroDeserializer(REGISTRY)


def protobuf(version, conf):
    """Version 2 widens `n`, and adds a field to the items of a list."""

    def field(name, number, kind, label="OPTIONAL"):
        kind = f'TYPE_MESSAGE type_name: ".{kind}"' if kind.istitle() else f"TYPE_{kind}"
        return f'field {{ name: "{name}" number: {number} type: {kind} label: LABEL_{label} }}'

    order = [field("n", 1, "INT64" if version > 1 else "INT32"), field("note", 2, "STRING"), field("big", 3, "UINT64")]
    order += [field("items", 4, "Item", "REPEATED"), field("deltas", 5, "SINT32", "REPEATED")]
    item = [field("sku", 1, "STRING")] + [field("weight", 2, "DOUBLE")] * (version > 1)
    text = f"""name: "order.proto" syntax: "proto3"
        message_type {{ name: "Order" {" ".join(order)} }} message_type {{ name: "Item" {" ".join(item)} }}"""
    pool = descriptor_pool.DescriptorPool()
    pool.Add(text_format.Parse(text, descriptor_pb2.FileDescriptorProto()))
    order = message_factory.GetMessageClass(pool.FindMessageTypeByName("Order"))
    serialize, deserialize = ProtobufSerializer(order, REGISTRY, conf), ProtobufDeserializer(order)

    def make(n, context):
        weight = {"weight": RANDOM.random()} if version > 1 else {}
        items = some(lambda: {"sku": RANDOM.choice(TEXTS), **weight})
        deltas = some(lambda: RANDOM.randrange(-(2**31), 2**31))
        big = RANDOM.choice([0, 2**64 - 1])
        return serialize(order(n=n, note=RANDOM.choice(TEXTS), big=big, items=items, deltas=deltas), context)

    def plain(value):
        if hasattr(value, "DESCRIPTOR"):
            return {it.name: plain(getattr(value, it.name)) for it in value.DESCRIPTOR.fields}
        return [plain(item) for item in value] if hasattr(value, "append") else value

    return make, lambda value, context: plain(deserialize(value, context))


def json_schema(version, conf):
    """Version 2 adds a property to the items of a list."""
    item = {"sku": {"type": "string"}} | ({"weight": {"type": "number"}} if version > 1 else {})
    items = {"type": "array", "items": {"type": "object", "properties": item, "additionalProperties": False}}
    properties = {"n": {"type": "integer"}, "note": {"type": ["string", "null"]}, "items": items}
    schema = json.dumps({"title": "Order", "type": "object", "properties": properties})
    serialize = JSONSerializer(schema, REGISTRY, conf=conf)

    def make(n, context):
        weight = {"weight": RANDOM.random()} if version > 1 else {}
        items = some(lambda: {"sku": RANDOM.choice(TEXTS), **weight})
        return serialize({"n": n, "note": RANDOM.choice([None, *TEXTS]), "items": items}, context)

    return make, JSONDeserializer(None, schema_registry_client=REGISTRY)


def present(value):
    """Without null fields, which older schemas lack."""
    if isinstance(value, dict):
        return {name: present(it) for name, it in value.items() if it is not None}
    return [present(item) for item in value] if isinstance(value, list) else value


def expected_rows(topic, decoders):
    """`decoders` has the deserializer for each key."""
    consumer = confluent_kafka.Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": "-", "enable.partition.eof": True})
    consumer.assign(
        [confluent_kafka.TopicPartition(topic, index, confluent_kafka.OFFSET_BEGINNING) for index in (0, 1)]
    )
    found, ended = [], 0
    while ended < 2:
        record = consumer.poll(TIMEOUT)
        if record.error():
            ended += 1
            continue
        row = {
            "kafka_partition": record.partition(),
            "kafka_offset": record.offset(),
            "kafka_timestamp": datetime.datetime.fromtimestamp(0, datetime.UTC)
            + datetime.timedelta(milliseconds=record.timestamp()[1]),
            "kafka_key": record.key(),
            "kafka_headers": [{"key": key, "value": value} for key, value in record.headers() or []],
        }
        if record.key() in decoders:
            row |= decoders[record.key()](record.value(), SerializationContext(topic, "value", record.headers()))
        else:
            row["kafka_raw_value"] = record.value()
        found.append(present(row))
    consumer.close()
    return sorted(found, key=lambda row: (row["kafka_partition"], row["kafka_offset"]))


def write(topic, format, producer):
    """Returns the deserializers. Each round has a query of its own."""
    decoders, count, database = {}, 0, table_readers.duck()
    for round in range(ROUNDS):
        conf = {"schema.id.serializer": header_schema_id_serializer} if round == ROUNDS - 1 else {}
        key, aborts = str(round).encode(), round == 3
        make, decoders[key] = format(1 if round in (0, 1, 2, 3, 7) else 2, conf)
        producer.begin_transaction()
        for n in range(40):
            headers = [("twice", b"1"), ("twice", None)] * (n % 2)
            value = make(n + 100 * round, SerializationContext(topic, "value", headers))
            producer.produce(topic, value, key, partition=n % 2, headers=headers)
        for value in [None, *BAD_VALUES]:
            producer.produce(topic, value, partition=0)
        producer.flush()
        if aborts:
            producer.abort_transaction()
        else:
            producer.commit_transaction()
        count += 0 if aborts else 41 + len(BAD_VALUES)
        if round == 1:
            drave(f"table create {topic}")
            check(database.execute(drave(f"table sql {topic}")).fetchall(), "the printed statement finds rows")
        # Either reader must see the commit that its own query causes. `sql` would load the table twice.
        if round % 2 == 1:
            same(database.execute(f"SELECT count(*) FROM drave.topics.{topic}").fetchone(), (count,), "DuckDB's rows")
        elif round > 1:
            table = table_readers.catalog(URL).load_table(f"topics.{topic}")
            same(int(table.current_snapshot().summary["total-records"]), count, f"the rows of {topic}")
    return decoders


def compare(topic, decoders):
    expected, found = expected_rows(topic, decoders), table_readers.rows(URL, topic)
    same(len(found), len(expected), f"the rows of {topic}")
    for row, wanted in zip(found, expected):
        same(row.pop("kafka_error") is not None, "kafka_raw_value" in wanted, f"the error of {wanted}")
        # pyiceberg reads a null list of structs as an empty one.
        same(present(row), {"items": []} | wanted, f"a row of {topic}")
    late = [row for row in expected if row["kafka_offset"] >= 100]
    weights = sum("weight" in item for row in late for item in row.get("items", []))
    totals = [len(late), sum(row.get("n", 0) for row in late), sum("kafka_raw_value" in row for row in late), weights]
    columns = "count(*), sum(n), count(kafka_error), sum(length({}))"
    database = table_readers.duck()
    database.execute(drave(f"table sql {topic}"))
    query = f"SELECT {columns.format('list_filter(items, lambda it: it.weight IS NOT NULL)')} FROM drave.topics.{topic}"
    same(list(database.sql(f"{query} WHERE kafka_offset >= 100").fetchone()), totals, f"DuckDB in {topic}")
    query = f"SELECT {columns.format('arrayFilter(it -> it.weight IS NOT NULL, items)')} FROM {{}}"
    same(table_readers.clickhouse(URL, topic, f"{query} WHERE kafka_offset >= 100"), [totals], f"ClickHouse in {topic}")


def has_merged(topic):
    snapshots = table_readers.catalog(URL).load_table(f"topics.{topic}").snapshots()
    return any(snapshot.summary.operation.value == "replace" for snapshot in snapshots)


def main():
    producer = confluent_kafka.Producer({"bootstrap.servers": BOOTSTRAP, "transactional.id": "tables"})
    producer.init_transactions(TIMEOUT)
    for format in [avro, protobuf, json_schema]:
        topic = format.__name__
        drave(f"topic create {topic} --partitions 2")
        drave(f"schema set {topic}-value --compatibility none")
        decoders = write(topic, format, producer)
        until("a merge", functools.partial(has_merged, topic))
        # An open transaction is no lag.
        producer.begin_transaction()
        producer.produce(topic, b"open", partition=0)
        producer.flush()
        compare(topic, decoders)
        producer.abort_transaction()
    print("ok")


main()
