"""java/Steady.java with librdkafka: the same arguments and the same lines."""
import os
import sys
import threading
import time
import uuid

from confluent_kafka import Consumer, Producer

bootstrap, written, read, partitions, count = sys.argv[1:6]
conf = {"bootstrap.servers": bootstrap, **dict(a.split("=") for a in sys.argv[6:])}


def say(client, what):
    os.write(1, f"{client} {what} {time.time_ns() // 1_000_000}\n".encode())


def produce(name):
    producer = Producer(conf)
    say(name, "began")
    while True:
        for p in range(int(partitions)):
            producer.produce(written, b"x", partition=p, on_delivery=lambda e, m: say(name, "failed" if e else m.partition()))
        until = time.monotonic() + 0.5
        while (left := until - time.monotonic()) > 0:
            producer.poll(left)


def consume(name):
    own = {k: v for k, v in conf.items() if k != "request.timeout.ms"}  # a producer's setting
    consumer = Consumer({**own, "group.id": str(uuid.uuid4())})
    say(name, "began")
    consumer.subscribe([read])
    while True:
        for p in {m.partition() for m in consumer.consume(1000, 0.1) if not m.error()}:
            say(name, p)


for i in range(int(count)):
    threading.Thread(target=produce, args=(f"producer/{i}",)).start()
    threading.Thread(target=consume, args=(f"consumer/{i}",)).start()
