"""Produces transactions through faults. At the end, the table must have what a read_committed consumer has seen.

usage: table_survival.py BOOTSTRAP FOLDER REGISTRY_URL...
The file `progress` in FOLDER counts the transactions. The script ends once the file `stop` exists.
"""

import itertools
import json
import sys
import urllib.request
from pathlib import Path

import confluent_kafka
import httpx2
import table_readers
from clients import TIMEOUT, check, same, until
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, SchemaRegistryError

BOOTSTRAP, FOLDER, *URLS = sys.argv[1:]
TOPIC, PARTITIONS, MAX_FIELDS = "events", 6, 12
REGISTRY = SchemaRegistryClient({"url": ",".join(URLS), "timeout": 5})


def register(fields):
    """`None` while the registry is unavailable."""
    columns = [{"name": f"f{nth}", "type": "int", "default": 0} for nth in range(fields)]
    schema = Schema(json.dumps({"type": "record", "name": "Event", "fields": columns}), "AVRO")
    try:
        return REGISTRY.register_schema(f"{TOPIC}-value", schema)
    except (SchemaRegistryError, httpx2.HTTPError, json.JSONDecodeError) as error:
        print(f"cannot register: {error}", file=sys.stderr)


def transact(producer, values, commits):
    """Returns whether the transaction is known to be committed."""
    producer.begin_transaction()
    for nth, value in enumerate(values):
        producer.produce(TOPIC, value, partition=nth % PARTITIONS)
    producer.flush(TIMEOUT)
    while True:
        try:
            (producer.commit_transaction if commits else producer.abort_transaction)(TIMEOUT)
            return commits
        except confluent_kafka.KafkaException as failure:
            check(failure.args[0].retriable() or failure.args[0].txn_requires_abort(), failure)
            commits = commits and failure.args[0].retriable()


def query(url):
    """The number of rows, or `None` if the catalog refuses, or takes long."""
    try:
        with urllib.request.urlopen(f"{url}/iceberg/v1/namespaces/topics/tables/{TOPIC}", timeout=3) as response:
            return int(json.load(response)["metadata"]["snapshots"][-1]["summary"]["total-records"])
    except OSError as error:
        print(f"cannot query: {error}", file=sys.stderr)


def main():
    # With its defaults, librdkafka waits minutes for a frozen broker.
    common = {"bootstrap.servers": BOOTSTRAP, "socket.timeout.ms": 4000, "topic.metadata.refresh.interval.ms": 1000}
    producer = confluent_kafka.Producer(common | {"transactional.id": "events", "request.timeout.ms": 4000})
    producer.init_transactions(TIMEOUT)
    reading = {"group.id": "-", "auto.offset.reset": "error", "enable.auto.commit": False}
    consumer = confluent_kafka.Consumer(common | reading)
    consumer.assign([confluent_kafka.TopicPartition(TOPIC, index, 0) for index in range(PARTITIONS)])
    seen, committed, fields, schema = {}, 0, 1, until("a schema", lambda: register(1))

    def consume():
        for record in consumer.consume(10_000, 0.05):
            check(record.error() is None, record.error())
            seen[record.partition(), record.offset()] = record.value()
        return len(seen) >= committed

    for count in itertools.count(1):
        if count % 15 == 0 and fields < MAX_FIELDS and (newer := register(fields + 1)):
            fields, schema = fields + 1, newer
        good = [b"\0" + schema.to_bytes(4, "big") + bytes([2 * (n % 64)]) * fields for n in range(count, count + 20)]
        values = [*good, b"bad", good[0][:-1]]
        committed += len(values) * transact(producer, values, commits=count % 4 != 0)
        consume()
        if count % 7 == 0 and (rows := query(URLS[count // 7 % len(URLS)])) is not None:
            check(rows >= len(seen), f"a query has {rows} rows after a consumer has seen {len(seen)}")
        Path(FOLDER, "progress").write_text(str(count))
        if Path(FOLDER, "stop").exists():
            break
    until("the consumer has all records", consume)
    until("the table answers", lambda: query(URLS[0]))
    rows = table_readers.rows(URLS[0], TOPIC)
    same([(row["kafka_partition"], row["kafka_offset"]) for row in rows], sorted(seen), "the offsets")
    for row in rows:
        value = seen[row["kafka_partition"], row["kafka_offset"]]
        numbers = [number for name, number in row.items() if name.startswith("f") and number is not None]
        same(row["kafka_raw_value"] or value[:5] + bytes(2 * number for number in numbers), value, f"{row}")
    same(sum(row["kafka_error"] is not None for row in rows) * 11, len(rows), "the undecoded rows")
    print(f"{len(rows)} rows, {fields} schemas")
    print("ok")


main()
