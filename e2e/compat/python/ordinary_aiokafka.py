"""java/Ordinary.java with aiokafka: the same arguments and the same lines. Each role has an event loop of its own."""
import asyncio
import contextlib
import functools
import itertools
import logging
from collections.abc import AsyncIterator
from typing import Any

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.errors import KafkaError

from ordinary_common import bootstrap, client_id, every, halfway, idle, name, offsets, role_on, say, start, topics


def conf(role: str) -> dict[str, Any]:
    return {"bootstrap_servers": bootstrap.split(","), "client_id": client_id(role)}


async def ids() -> AsyncIterator[str]:
    for n in itertools.count():
        while idle():
            await asyncio.sleep(0.2)
        yield f"{name}-{n}"


def report(role: str, record: str, sent: asyncio.Future[Any]) -> None:
    if error := sent.exception():
        say(f"{role} failed {error!r}")
    else:
        say(f"{role} ok {record} {sent.result().partition} {sent.result().offset}")


async def produce(topic: str) -> None:
    role = role_on(topic, "producer")
    producer = AIOKafkaProducer(**conf(role))
    await producer.start()
    async for record in ids():
        try:
            sent = await producer.send(topic, key=record.encode(), value=record.encode())
            sent.add_done_callback(functools.partial(report, role, record))
        except KafkaError as e:
            say(f"{role} failed {e!r}")
        await asyncio.sleep(every)


async def consume() -> None:
    consumer = AIOKafkaConsumer(*topics, group_id=name, **conf("consumer"))
    await consumer.start()
    await read(consumer, "consumer")


async def assign() -> None:
    consumer = AIOKafkaConsumer(**conf("assigned"))
    await consumer.start()
    partitions = [TopicPartition(topics[0], partition) for partition in range(len(offsets))]
    consumer.assign(partitions)
    for partition, offset in zip(partitions, offsets):
        consumer.seek(partition, offset)
    await read(consumer, "assigned")


async def read(consumer: AIOKafkaConsumer, role: str) -> None:
    while True:
        try:
            m = await consumer.getone()
            say(f"{role_on(m.topic, role)} ok {m.value.decode()} {m.partition} {m.offset}")
        except KafkaError as e:
            say(f"{role} failed {e!r}")
            await asyncio.sleep(1)


async def transaction(producer: AIOKafkaProducer, txn: str) -> None:
    try:
        async with producer.transaction():
            for half in (f"{txn}/a", f"{txn}/b"):
                await producer.send_and_wait("payments", key=half.encode(), value=half.encode())
                await asyncio.sleep(halfway)
    except Exception:
        say(f"transactions unknown {txn} 0 0")
        raise
    say(f"transactions ok {txn} 0 0")


async def transact() -> None:
    """Makes a new producer after every error."""
    transactions = ids()
    while True:
        producer = AIOKafkaProducer(transactional_id=name, **conf("transactions"))
        try:
            await producer.start()
            async for txn in transactions:
                await transaction(producer, txn)
        except Exception as e:
            say(f"transactions renewed {e!r}")
        with contextlib.suppress(Exception):
            await asyncio.wait_for(producer.stop(), 1)
        await asyncio.sleep(1)


logging.basicConfig(format="%(asctime)s %(name)s %(message)s")
start(lambda topic: asyncio.run(produce(topic)), lambda: asyncio.run(consume()), lambda: asyncio.run(transact()), lambda: asyncio.run(assign()))
