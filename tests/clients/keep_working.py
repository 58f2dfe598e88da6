"""Writes its name ten times a second, and prints each value that it reads, with the client's default settings.

Without a group, it reads partition 0.

usage: keep_working.py BOOTSTRAP CLIENT TOPIC [GROUP]
"""

import asyncio
import sys
import time

import aiokafka
import confluent_kafka

INTERVAL = 0.1


def librdkafka(bootstrap, topic, group):
    producer = confluent_kafka.Producer({"bootstrap.servers": bootstrap})
    settings = {"bootstrap.servers": bootstrap, "auto.offset.reset": "earliest", "group.id": group or "unused"}
    consumer = confluent_kafka.Consumer(settings)
    if group:
        consumer.subscribe([topic])
    else:
        consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
    while True:
        producer.produce(topic, b"librdkafka")
        producer.poll(0)
        time.sleep(INTERVAL)
        for record in consumer.consume(1000, 0):
            if not record.error():
                print(record.value().decode(), flush=True)


async def with_aiokafka(bootstrap, topic, group):
    producer = aiokafka.AIOKafkaProducer(bootstrap_servers=bootstrap)
    consumer = aiokafka.AIOKafkaConsumer(
        topic, bootstrap_servers=bootstrap, group_id=group, auto_offset_reset="earliest"
    )

    async def write():
        while True:
            try:
                await producer.send_and_wait(topic, b"aiokafka")
            except aiokafka.errors.KafkaError as error:
                print(repr(error), file=sys.stderr)
            await asyncio.sleep(INTERVAL)

    async def read():
        async for record in consumer:
            print(record.value.decode(), flush=True)

    async with producer, consumer:
        await asyncio.gather(write(), read())


def main(bootstrap, client, topic, group=None):
    if client == "librdkafka":
        librdkafka(bootstrap, topic, group)
    else:
        asyncio.run(with_aiokafka(bootstrap, topic, group))


main(*sys.argv[1:])
