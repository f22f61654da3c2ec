"""java/Steady.java with librdkafka or kafka-python: the library's name, and then the same arguments. It prints the same lines."""
import itertools
import os
import sys
import threading
import time
import traceback
import uuid

import confluent_kafka as rd
import kafka

library, bootstrap, written, read, count, tag, clients = sys.argv[1:8]
conf = {"bootstrap.servers": bootstrap, **dict(a.split("=", 1) for a in sys.argv[8:])}


class Client:
    def __init__(self, name: str) -> None:
        self.name = name
        self.role = name.split("/")[0]
        self.partitions = [int(name.split("@")[1])] if "@" in name else list(range(int(count)))
        self.next: dict[int, int] = {}

    def say(self, what: object, number: int = 0) -> None:
        os.write(1, f"{self.name} {what} {time.time_ns() // 1_000_000} {number}\n".encode())

    def value(self, number: int) -> bytes:
        return f"{tag} {self.name} {number}".encode()

    def check(self, partition: int, offset: int) -> None:
        if offset > self.next.get(partition, offset):
            self.say("failed", offset)
        self.next[partition] = offset + 1

    def run(self) -> None:
        self.say("began")
        try:
            getattr(self, self.role)()
        except Exception:
            traceback.print_exc()
            self.say("failed")


class Librdkafka(Client):
    def producer(self, idempotent: bool = False) -> None:
        producer = rd.Producer({**conf, "enable.idempotence": idempotent})
        for n in itertools.count():
            for p in self.partitions:
                producer.produce(written, self.value(n), partition=p, on_delivery=lambda e, m, n=n: self.say("failed" if e else m.partition(), n))
            until = time.monotonic() + 0.5
            while (left := until - time.monotonic()) > 0:
                producer.poll(left)

    def idempotent(self) -> None:
        self.producer(idempotent=True)

    def transactions(self) -> None:
        numbers, name = itertools.count(), str(uuid.uuid4())
        while True:
            producer = rd.Producer({**conf, "transactional.id": name})
            try:
                producer.init_transactions()
                for n in numbers:
                    producer.begin_transaction()
                    for p in self.partitions:
                        producer.produce(written, self.value(n), partition=p)
                    producer.commit_transaction()
                    for p in self.partitions:
                        self.say(p, n)
                    time.sleep(0.5)
            except rd.KafkaException:
                traceback.print_exc()
                self.say("aborted")

    def consumer(self, commits: bool = False) -> None:
        own = {k: v for k, v in conf.items() if k != "request.timeout.ms"}  # a producer's setting
        consumer = rd.Consumer({**own, "group.id": str(uuid.uuid4())})
        if "@" in self.name:
            consumer.assign([rd.TopicPartition(read, self.partitions[0], rd.OFFSET_END)])
        else:
            consumer.subscribe([read])

        while True:
            messages = [m for m in consumer.consume(1000, 0.1) if not m.error()]
            for m in messages:
                self.check(m.partition(), m.offset())
            try:
                if commits and messages:
                    consumer.commit(offsets=[rd.TopicPartition(read, p, end) for p, end in self.next.items()], asynchronous=False)
                for p in {m.partition() for m in messages}:
                    self.say(p)
            except rd.KafkaException:
                traceback.print_exc()
                self.say("aborted")

    def commits(self) -> None:
        self.consumer(commits=True)


class KafkaPython(Client):
    def producer(self) -> None:
        producer = kafka.KafkaProducer(bootstrap_servers=bootstrap.split(","))
        for n in itertools.count():
            for p in self.partitions:
                sent = producer.send(written, self.value(n), partition=p)
                sent.add_callback(lambda m, n=n: self.say(m.partition, n))
                sent.add_errback(lambda _, n=n: self.say("failed", n))
            time.sleep(0.5)

    def consumer(self) -> None:
        for m in kafka.KafkaConsumer(read, bootstrap_servers=bootstrap.split(","), group_id=str(uuid.uuid4())):
            self.check(m.partition, m.offset)
            self.say(m.partition)


threads = [threading.Thread(target={"librdkafka": Librdkafka, "kafka-python": KafkaPython}[library](name).run) for name in clients.split(",")]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
