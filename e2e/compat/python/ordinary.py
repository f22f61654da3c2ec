"""java/Ordinary.java with librdkafka: the same arguments and the same lines."""
import time
from collections.abc import Callable

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from ordinary_common import bootstrap, client_id, every, halfway, ids, name, offsets, role_on, say, start, topics


def conf(role: str) -> dict[str, str]:
    return {"bootstrap.servers": bootstrap, "client.id": client_id(role)}


def report(role: str, error: KafkaError | None, m: Message) -> None:
    say(f"{role} failed {error}" if error else f"{role} ok {m.value().decode()} {m.partition()} {m.offset()}")


def produce(topic: str) -> None:
    role = role_on(topic, "producer")
    producer = Producer(conf(role))
    for record in ids():
        try:
            producer.produce(topic, record, record, on_delivery=lambda e, m: report(role, e, m))
        except KafkaException as e:
            say(f"{role} failed {e}")
        time.sleep(every)
        producer.poll(0)


def consume() -> None:
    consumer = Consumer({**conf("consumer"), "group.id": name})
    consumer.subscribe(topics)
    while True:
        if (m := consumer.poll(1)) is not None:
            report(role_on(m.topic(), "consumer"), m.error(), m)


def assign() -> None:
    consumer = Consumer({**conf("assigned"), "group.id": f"{name}-unused", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topics[0], partition, offset) for partition, offset in enumerate(offsets)])
    while True:
        if (m := consumer.poll(1)) is not None:
            report("assigned", m.error(), m)


def insist(call: Callable[[], None]) -> None:
    while True:
        try:
            return call()
        except KafkaException as e:
            if not e.args[0].retriable():
                raise
            say(f"transactions failed {e}")


def transaction(producer: Producer, txn: str) -> None:
    try:
        producer.begin_transaction()
        for half in (f"{txn}/a", f"{txn}/b"):
            producer.produce("payments", half, half)
            time.sleep(halfway)
        insist(producer.commit_transaction)
        say(f"transactions ok {txn} 0 0")
    except KafkaException as e:
        say(f"transactions failed {e}")
        insist(producer.abort_transaction)
        say(f"transactions aborted {txn} 0 0")


def transact() -> None:
    transactions = ids()
    while True:
        producer = Producer({**conf("transactions"), "transactional.id": name})
        try:
            insist(producer.init_transactions)
            for txn in transactions:
                transaction(producer, txn)
        except KafkaException as e:
            say(f"transactions renewed {e}")
            time.sleep(1)


start(produce, consume, transact, assign)
