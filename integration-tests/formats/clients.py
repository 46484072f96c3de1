"""Writes the records of tests/kafka_formats/clients.rs with Python's clients, or checks those that Tidegate has written.

    clients.py write|check FOLDER BROKER REGISTRY FORMAT=TOPIC..
"""

import json
import sys
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path

import fastavro
import msgpack
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient, topic_subject_name_strategy
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import proto
from grpc_tools import protoc

action, folder, broker, url, *topics = sys.argv[1:]
assert protoc.main(["protoc", "-I.", f"--python_out={folder}", f"--descriptor_set_out={folder}/shop.desc", "shop.proto"]) == 0
sys.path.append(folder)
from shop_pb2 import Cart

AVRO = Path("order.avsc").read_text()
JSON = json.dumps({"title": "Item", "type": "object", "required": ["id"], "properties": {"id": {"type": "integer"}}})
EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
IDS = range(-200, 200)
ITEMS = [{"id": n, "name": f"é\n{n}"} for n in IDS]
MESSAGES = [Cart.Item(**item) for item in ITEMS]
ORDERS = [{"id": n, "note": None if n % 2 else f"é{n}", "at": EPOCH + timedelta(milliseconds=1001 * n),
           "price": Decimal(n) / 100, "sizes": ["L"] * (n % 3)} for n in IDS]

registry = SchemaRegistryClient({"url": url})
conf = {"subject.name.strategy": topic_subject_name_strategy}
FORMATS = {
    "avro": (ORDERS, AvroSerializer(registry, AVRO, conf=conf), AvroDeserializer(registry, conf=conf)),
    "json": (ITEMS, JSONSerializer(JSON, registry, conf=conf), JSONDeserializer(JSON, conf=conf)),
    "protobuf": (MESSAGES, ProtobufSerializer(Cart.Item, registry, conf), ProtobufDeserializer(Cart.Item, conf)),
    "msgpack": (ITEMS, lambda item, _: msgpack.packb(item), lambda value, _: msgpack.unpackb(value)),
}

for name, topic in (pair.split("=") for pair in topics):
    records, serialize, deserialize = FORMATS[name]
    context = SerializationContext(topic, MessageField.VALUE)
    if action == "write":
        producer = Producer({"bootstrap.servers": broker, "enable.idempotence": True})
        for record in records:
            producer.produce(topic, serialize(record, context))
        assert producer.flush(120) == 0
    else:
        consumer = Consumer({"bootstrap.servers": broker, "group.id": topic, "enable.auto.commit": False})
        # Tidegate's records follow those of this program.
        consumer.assign([TopicPartition(topic, 0, len(records))])
        assert [deserialize(message.value(), context) for message in consumer.consume(len(records), 120)] == records, name

if action == "write":
    for codec in ("null", "deflate", "snappy", "zstandard"):
        with open(f"{folder}/{codec}.avro", "wb") as file:
            fastavro.writer(file, json.loads(AVRO), ORDERS, codec=codec, sync_interval=1000)
    with open(f"{folder}/python.pb", "wb") as file:
        for message in MESSAGES:
            proto.serialize_length_prefixed(message, file)
else:
    with open(f"{folder}/tidegate.avro", "rb") as file:
        assert list(fastavro.reader(file)) == ORDERS
    assert Path(folder, "tidegate.pb").read_bytes() == Path(folder, "python.pb").read_bytes()
