"""Offsets by timestamp, and reading from them, with each client.

usage: seeks.py BOOTSTRAP
"""

import asyncio
import random
import sys
from time import time_ns

import aiokafka
import confluent_kafka
import kafka
from clients import TIMEOUT, Confluent, Kcat, Record, create, same
from confluent_kafka.admin import AdminClient, OffsetSpec

TOPIC = "seeks"
COUNT = 2000
FIRST = time_ns() // 1_000_000 - 86_400_000
STEP = 1000
# Time after the first record, and the expected offset: that of the first record that is not older.
CASES = [
    (-5000, 0),
    (0, 0),
    (1, 1),
    (STEP, 1),
    (700 * STEP - 1, 700),
    (700 * STEP, 700),
    (1234 * STEP + 1, 1235),
    ((COUNT - 1) * STEP, COUNT - 1),
    (COUNT * STEP, None),
]


def confluent(bootstrap):
    consumer = confluent_kafka.Consumer({"bootstrap.servers": bootstrap, "group.id": "unused"})
    for time, expected in CASES:
        asked = [confluent_kafka.TopicPartition(TOPIC, 0, FIRST + time)]
        [found] = consumer.offsets_for_times(asked, TIMEOUT)
        wanted = confluent_kafka.OFFSET_END if expected is None else expected
        same(found.offset, wanted, f"confluent-kafka: offset {time} ms after the first")
        if expected is not None:
            consumer.assign([found])
            same(consumer.poll(TIMEOUT).offset(), expected, "confluent-kafka: first record read")
    partition = confluent_kafka.TopicPartition(TOPIC, 0)
    same(consumer.get_watermark_offsets(partition, TIMEOUT), (0, COUNT), "watermarks")
    consumer.close()
    admin = AdminClient({"bootstrap.servers": bootstrap})
    for spec, expected in [
        (OffsetSpec.earliest(), 0),
        (OffsetSpec.latest(), COUNT),
        (OffsetSpec.max_timestamp(), COUNT - 1),
    ]:
        [found] = admin.list_offsets({partition: spec}).values()
        same(found.result(TIMEOUT).offset, expected, f"confluent-kafka: {spec}")


def kafka_python(bootstrap):
    consumer = kafka.KafkaConsumer(bootstrap_servers=bootstrap)
    partition = kafka.TopicPartition(TOPIC, 0)
    consumer.assign([partition])
    for time, expected in CASES:
        found = consumer.offsets_for_times({partition: FIRST + time})[partition]
        same(found and found.offset, expected, f"kafka-python: offset {time} ms after the first")
        if expected is not None:
            consumer.seek(partition, expected)
            same(next(consumer).offset, expected, "kafka-python: first record read")
    same(consumer.beginning_offsets([partition]), {partition: 0}, "kafka-python: beginning")
    same(consumer.end_offsets([partition]), {partition: COUNT}, "kafka-python: end")
    consumer.close()


async def aio(bootstrap):
    partition = aiokafka.TopicPartition(TOPIC, 0)
    async with aiokafka.AIOKafkaConsumer(bootstrap_servers=bootstrap) as consumer:
        consumer.assign([partition])
        for time, expected in CASES:
            found = (await consumer.offsets_for_times({partition: FIRST + time}))[partition]
            same(found and found.offset, expected, f"aiokafka: offset {time} ms after the first")
            if expected is not None:
                consumer.seek(partition, expected)
                same((await consumer.getone()).offset, expected, "aiokafka: first record read")


def kcat(bootstrap):
    options = ["-C", "-q", "-e", "-c", "1", "-f", "%o", "-b", bootstrap, "-t", TOPIC, "-p", "0"]
    for time, expected in CASES:
        found = Kcat.run(options + ["-o", f"s@{FIRST + time}"], b"").decode()
        same(found, "" if expected is None else str(expected), f"kcat: offset {time} ms after the first")


def main(bootstrap):
    # Several segments with dense time indexes.
    create(bootstrap, TOPIC, 1, index_interval_bytes=100, segment_bytes=1 << 20, retention_ms=-1)
    source = random.Random(1)
    for start, codec in [(0, "none"), (COUNT // 2, "lz4")]:
        times = range(start, start + COUNT // 2)
        records = [Record(0, None, source.randbytes(1000), (), FIRST + at * STEP) for at in times]
        Confluent().write(bootstrap, TOPIC, records, codec)
    confluent(bootstrap)
    kafka_python(bootstrap)
    asyncio.run(aio(bootstrap))
    kcat(bootstrap)
    print("ok")


main(*sys.argv[1:])
