"""The peer of `drave produce --encode` and `drave consume --decode`: JSON lines to and from the topic `events`."""

import os
import sys
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from google.protobuf import descriptor_pb2, json_format, message_factory

# The magic byte, a schema id, and the index of the first message.
PREFIX = bytes([0, 0, 0, 0, 2, 0])
SETTINGS: dict[str, Any] = {"bootstrap.servers": os.environ["DRAVE_BOOTSTRAP"]}


def event_class() -> Any:
    field = descriptor_pb2.FieldDescriptorProto
    file = descriptor_pb2.FileDescriptorProto(name="event.proto", syntax="proto3")
    event = file.message_type.add(name="Event")
    kinds = {"id": field.TYPE_INT32, "total": field.TYPE_DOUBLE}
    for number, name in enumerate(["id", "item", "status", "trace", "browser", "tags", "total"], 1):
        label = field.LABEL_REPEATED if name == "tags" else field.LABEL_OPTIONAL
        event.field.add(name=name, number=number, type=kinds.get(name, field.TYPE_STRING), label=label)
    return message_factory.GetMessages([file])["Event"]


def encode(event: Any) -> None:
    producer = Producer(SETTINGS | {"enable.idempotence": True, "queue.buffering.max.messages": 0})
    for line in sys.stdin:
        producer.produce("events", PREFIX + json_format.Parse(line, event()).SerializeToString())
    producer.flush()


def decode(event: Any) -> None:
    consumer = Consumer(SETTINGS | {"group.id": "peer", "enable.partition.eof": True, "enable.auto.commit": False})
    consumer.assign([TopicPartition("events", 0, OFFSET_BEGINNING)])
    while True:
        for record in consumer.consume(1000, 0.1):
            value = record.value()
            if record.error() or value is None:
                return
            print(json_format.MessageToJson(event.FromString(value[len(PREFIX) :]), indent=None))


{"encode": encode, "decode": decode}[sys.argv[1]](event_class())
