"""java/Ordinary.java with librdkafka: the same arguments and the same lines."""
import itertools
import os
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer

bootstrap, name = sys.argv[1:3]
conf = {"bootstrap.servers": bootstrap}


def say(what):
    os.write(1, f"{time.time_ns() // 1_000_000} {what}\n".encode())


def report(role, error, m):
    say(f"{role} failed {error}" if error else f"{role} ok {m.value().decode()} {m.partition()} {m.offset()}")


def produce():
    producer = Producer(conf)
    for n in itertools.count():
        producer.produce("orders", f"{name}-{n}", f"{name}-{n}", on_delivery=lambda e, m: report("producer", e, m))
        time.sleep(0.05)
        producer.poll(0)


def consume():
    consumer = Consumer({**conf, "group.id": name})
    consumer.subscribe(["orders"])
    while True:
        if (m := consumer.poll(1)) is not None:
            report("consumer", m.error(), m)


def insist(call):
    while True:
        try:
            return call()
        except KafkaException as e:
            if not e.args[0].retriable():
                raise
            say(f"transactions failed {e}")


def transaction(producer, txn):
    try:
        producer.begin_transaction()
        for half in (f"{txn}/a", f"{txn}/b"):
            producer.produce("payments", half, half)
            time.sleep(0.25)
        insist(producer.commit_transaction)
        say(f"transactions ok {txn} 0 0")
    except KafkaException as e:
        say(f"transactions failed {e}")
        insist(producer.abort_transaction)
        say(f"transactions aborted {txn} 0 0")


def transact():
    numbers = itertools.count()
    while True:
        producer = Producer({**conf, "transactional.id": name})
        try:
            insist(producer.init_transactions)
            for n in numbers:
                transaction(producer, f"{name}-{n}")
        except KafkaException as e:
            say(f"transactions renewed {e}")
            time.sleep(1)


for role in (produce, consume, transact):
    threading.Thread(target=role).start()
