"""Four librdkafka producers commit one transaction after the other, for TestMoveLosesNoCommit.

Usage: ledger.py BOOTSTRAP. Producer N writes each number to partition N of the topics debit and credit, in one transaction.
The program prints "busy" when all are at work. When its input ends, it waits until each has committed again, and compares
what read_committed shows with what the producers were told. It fails if they differ.
"""

import collections
import os
import sys
import threading
import time
from collections.abc import Callable

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

BOOTSTRAP = sys.argv[1]
TOPICS = ("debit", "credit")
PRODUCERS = 4
PATIENCE = 120  # seconds

stopping = threading.Event()
# For each producer, whether the transaction of each number was committed.
outcomes: list[list[bool]] = [[] for _ in range(PRODUCERS)]


def fail(reason: str) -> None:
    print(reason, flush=True)
    os._exit(1)  # the producers' threads may be blocked


def persist(call: Callable[[float], None]) -> None:
    while True:
        try:
            return call(30)
        except KafkaException as e:
            if not e.args[0].retriable():
                raise


def write(n: int) -> None:
    producer = Producer({"bootstrap.servers": BOOTSTRAP, "transactional.id": f"ledger-{n}", "log_level": 0,
                         "transaction.timeout.ms": 300000, "reconnect.backoff.max.ms": 500, "linger.ms": 0})
    persist(producer.init_transactions)
    for topic in TOPICS:
        producer.list_topics(topic, 30)

    while not stopping.is_set():
        producer.begin_transaction()
        try:
            for topic in TOPICS:
                producer.produce(topic, str(len(outcomes[n])), partition=n)
            persist(producer.commit_transaction)
            outcomes[n].append(True)
        except KafkaException as e:
            if not e.args[0].txn_requires_abort():
                fail(f"producer {n} cannot go on: {e}")
            persist(producer.abort_transaction)
            outcomes[n].append(False)


def await_commits(count: int) -> None:
    before, deadline = [sum(o) for o in outcomes], time.monotonic() + PATIENCE
    while any(sum(o) < b + count for o, b in zip(outcomes, before)):
        if time.monotonic() > deadline:
            fail("the producers do not commit")
        time.sleep(0.05)


def read(topic: str) -> collections.Counter[tuple[int, int]]:
    """Counts each producer's numbers."""
    consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": "ledger", "enable.auto.commit": False,
                         "isolation.level": "read_committed", "enable.partition.eof": True, "fetch.wait.max.ms": 50})
    consumer.assign([TopicPartition(topic, n, 0) for n in range(PRODUCERS)])

    found: collections.Counter[tuple[int, int]] = collections.Counter()
    ended: set[int] = set()
    while len(ended) < PRODUCERS:
        message = consumer.poll(PATIENCE)
        if message is None:
            fail(f"{topic} cannot be read to its end")
        elif not message.error():
            found[message.partition(), int(message.value())] += 1
        elif message.error().code() == KafkaError._PARTITION_EOF:
            ended.add(message.partition())
    consumer.close()
    return found


def main() -> None:
    threads = [threading.Thread(target=write, args=(n,)) for n in range(PRODUCERS)]
    for thread in threads:
        thread.start()
    await_commits(20)
    print("busy", flush=True)

    sys.stdin.read()
    await_commits(3)
    stopping.set()
    for thread in threads:
        thread.join()

    faults = [f"producer {n} was told that {number} is {'committed' if committed else 'aborted'}, and {topic} has it {found[n, number]} times"
              for topic in TOPICS for found in [read(topic)]
              for n in range(PRODUCERS) for number, committed in enumerate(outcomes[n]) if found[n, number] != int(committed)]
    if faults:
        fail("\n".join(faults))
    print(f"{sum(map(sum, outcomes))} commits were kept, and {sum(o.count(False) for o in outcomes)} transactions aborted")


main()
