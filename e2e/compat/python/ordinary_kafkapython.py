"""java/Ordinary.java with kafka-python: the same arguments and the same lines."""
import contextlib
import logging
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from kafka import KafkaConsumer, KafkaProducer, TopicPartition
from kafka.errors import KafkaError

from ordinary_common import bootstrap, client_id, every, halfway, ids, name, offsets, role_on, say, start, topics


def connect(kind: Any, role: str, **settings: str) -> Any:
    """Returns a new client. Its constructor fails if the bootstrap server that it picks is down."""
    while True:
        try:
            return kind(bootstrap_servers=bootstrap.split(","), client_id=client_id(role), **settings)
        except KafkaError as e:
            say(f"{role} failed {e!r}")
            time.sleep(1)


def produce(topic: str) -> None:
    role = role_on(topic, "producer")
    producer = connect(KafkaProducer, role)
    for record in ids():
        try:
            sent = producer.send(topic, key=record.encode(), value=record.encode())
            sent.add_callback(lambda value, m: say(f"{role} ok {value} {m.partition} {m.offset}"), record)
            sent.add_errback(lambda e: say(f"{role} failed {e!r}"))
        except KafkaError as e:
            say(f"{role} failed {e!r}")
        time.sleep(every)


def consume() -> None:
    consumer = connect(KafkaConsumer, "consumer", group_id=name)
    consumer.subscribe(topics)
    read(consumer, "consumer")


def assign() -> None:
    consumer = connect(KafkaConsumer, "assigned")
    partitions = [TopicPartition(topics[0], partition) for partition in range(len(offsets))]
    consumer.assign(partitions)
    for partition, offset in zip(partitions, offsets):
        consumer.seek(partition, offset)
    read(consumer, "assigned")


def read(consumer: KafkaConsumer, role: str) -> None:
    while True:
        try:
            for m in consumer:
                say(f"{role_on(m.topic, role)} ok {m.value.decode()} {m.partition} {m.offset}")
        except KafkaError as e:
            say(f"{role} failed {e!r}")
            time.sleep(1)


def with_deadline(call: Callable[[], None]) -> None:
    """Raises TimeoutError after 15 s.

    If the connection to the coordinator fails, the library drops the request that it was about to send, and the call never returns.
    """
    result: Future[None] = Future()

    def run() -> None:
        try:
            call()
            result.set_result(None)
        except Exception as e:
            result.set_exception(e)

    threading.Thread(target=run, daemon=True).start()
    result.result(timeout=15)


def transaction(producer: KafkaProducer, txn: str) -> None:
    try:
        producer.begin_transaction()
        for half in (f"{txn}/a", f"{txn}/b"):
            producer.send("payments", key=half.encode(), value=half.encode())
            time.sleep(halfway)
        with_deadline(producer.commit_transaction)
    except Exception:
        say(f"transactions unknown {txn} 0 0")
        raise
    say(f"transactions ok {txn} 0 0")


def transact() -> None:
    """Makes a new producer after every error. Releases before 2.2 have no transactions."""
    transactions = ids()
    while hasattr(KafkaProducer, "init_transactions"):
        producer = connect(KafkaProducer, "transactions", transactional_id=name)
        try:
            with_deadline(producer.init_transactions)
            for txn in transactions:
                transaction(producer, txn)
        except Exception as e:
            say(f"transactions renewed {e!r}")
            with contextlib.suppress(KafkaError):  # if it has records that it cannot send
                producer.close(timeout=1)
            time.sleep(1)


logging.basicConfig(format="%(asctime)s %(name)s %(message)s")
start(produce, consume, transact, assign)
