"""A producer and a member of a group, with librdkafka's default settings. They print each acknowledged and each consumed value."""

import sys
import threading
import time

from confluent_kafka import Consumer, Producer

bootstrap, topic = sys.argv[1:]


def say(what: str, value: bytes) -> None:
    sys.stdout.write(f"{what} {value.decode()}\n")
    sys.stdout.flush()


def consume() -> None:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "librdkafka", "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    while True:
        record = consumer.poll(1)
        if record is not None and not record.error():
            say("consumed", record.value())


threading.Thread(target=consume, daemon=True).start()
producer = Producer({"bootstrap.servers": bootstrap})
for n in range(1_000_000):
    producer.produce(topic, f"python-{n}", on_delivery=lambda error, record: say("failed" if error else "acknowledged", record.value()))
    producer.poll(0)
    time.sleep(0.02)
