"""Confluent's serializers and `drave` read each other's records, in all three formats. Each client uses another node.

usage: serializers.py BOOTSTRAP DRAVE REGISTRY_URL...
"""

import datetime
import decimal
import itertools
import json
import subprocess
import sys

import confluent_kafka
from clients import TIMEOUT, same
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format

BOOTSTRAP, DRAVE, *URLS = sys.argv[1:]
NODES = itertools.cycle(URLS)
PROTOBUF_FILES = [
    """name: "shop/price.proto" package: "shop" syntax: "proto3" options { java_package: "shop" }
    message_type { name: "Price" field { name: "cents" number: 1 type: TYPE_INT64 label: LABEL_OPTIONAL } }""",
    """name: "order.proto" package: "shop" syntax: "proto3" dependency: "shop/price.proto"
    message_type { name: "Unused" }
    message_type {
        name: "Order"
        field { name: "prices" number: 1 type: TYPE_MESSAGE type_name: ".shop.Order.PricesEntry" label: LABEL_REPEATED }
        nested_type {
            name: "PricesEntry" options { map_entry: true }
            field { name: "key" number: 1 type: TYPE_STRING label: LABEL_OPTIONAL }
            field { name: "value" number: 2 type: TYPE_MESSAGE type_name: ".shop.Price" label: LABEL_OPTIONAL }
        }
    }""",
]


def registry():
    return SchemaRegistryClient({"url": next(NODES)})


def drave(words, lines=""):
    command = [DRAVE, *words.split(), "--bootstrap", BOOTSTRAP]
    return subprocess.run(command, input=lines, stdout=subprocess.PIPE, text=True, check=True).stdout


def referencing(kind, schema, name, part):
    registry().register_schema(name, Schema(json.dumps(part), kind))
    return Schema(json.dumps(schema), kind, [SchemaReference(name, name, 1)])


def avro(conf):
    amount = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}
    price = {"type": "record", "name": "shop.Price", "fields": [{"name": "amount", "type": amount}]}
    fields = [{"name": "price", "type": "shop.Price"}, {"name": "day", "type": {"type": "int", "logicalType": "date"}}]
    schema = referencing("AVRO", {"type": "record", "name": "Order", "fields": fields}, "shop.Price", price)
    value = {"price": {"amount": decimal.Decimal("-1234567.25")}, "day": datetime.date(2026, 1, 31)}
    shown = {"price": {"amount": -1234567.25}, "day": "2026-01-31"}
    return AvroSerializer(registry(), schema, conf=conf), AvroDeserializer(registry()), value, shown, ""


def json_schema(conf):
    order = {"title": "Order", "type": "object", "properties": {"price": {"$ref": "price.json"}}}
    schema, value = referencing("JSON", order, "price.json", {"type": "number"}), {"price": 1.5}
    deserializer = JSONDeserializer(None, schema_registry_client=registry())
    return JSONSerializer(schema, registry(), conf=conf), deserializer, value, value, ""


def protobuf(conf):
    pool = descriptor_pool.DescriptorPool()
    for text in PROTOBUF_FILES:
        pool.Add(text_format.Parse(text, descriptor_pb2.FileDescriptorProto()))
    order, shown = (
        message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order")),
        {"prices": {"tea": {"cents": 7}}},
    )
    value = order()
    value.prices["tea"].cents = 7
    deserializer = ProtobufDeserializer(order, schema_registry_client=registry())
    return ProtobufSerializer(order, registry(), conf), deserializer, value, shown, "--message Order"


def exchange(kind, in_header):
    topic, conf = (
        f"{kind.__name__}-{in_header}",
        {"schema.id.serializer": header_schema_id_serializer} if in_header else {},
    )
    serialize, deserialize, value, shown, options = kind(conf)
    drave(f"topic create {topic} --partitions 1 --config confluent.value.schema.validation=true")
    producer, errors = confluent_kafka.Producer({"bootstrap.servers": BOOTSTRAP, "compression.type": "lz4"}), []
    context = SerializationContext(topic, "value", [])
    for content, headers in [(serialize(value, context), context.headers), (b"plain" * 100, [])]:
        producer.produce(
            topic, content, headers=headers, on_delivery=lambda error, _: errors.append(error and error.name())
        )
        producer.flush(TIMEOUT)
    same(errors, [None, "INVALID_RECORD"], f"the deliveries to {topic}")
    line = drave(f"consume {topic} --from start --exit --decode")
    same(json.loads(line), shown, f"the text of {topic}")
    drave(f"produce {topic} --encode --registry {next(NODES)} {options} {'--id-in-header' * in_header}", line)
    consumer = confluent_kafka.Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": "g", "enable.auto.commit": False})
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
    read = [
        deserialize(it.value(), SerializationContext(topic, "value", it.headers()))
        for it in consumer.consume(2, TIMEOUT)
    ]
    same(read, [value, value], f"the values of {topic}")
    consumer.close()


for case in itertools.product([avro, json_schema, protobuf], [False, True]):
    exchange(*case)
