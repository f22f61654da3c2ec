"""confluent-kafka (librdkafka) as a client of the compatibility suite."""
import sys
import time

import confluent_kafka
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewPartitions, NewTopic, ResourceType

import wire


def produce(o):
    conf = {"bootstrap.servers": o["bootstrap"], "acks": "all", "linger.ms": 5,
            "compression.type": o.get("codec", "none"), "message.timeout.ms": 60000,
            "enable.idempotence": o.get("idempotent") == "true"}
    if "max" in o:
        conf["message.max.bytes"] = int(o["max"])
    p, failed = Producer(conf), []
    count, size, rate = int(o["count"]), int(o.get("size", 0)), int(o.get("rate", 0))

    def report(i):
        def on(err, msg):
            if err is not None:
                failed.append(KafkaException(err))
            else:
                wire.acked(o["prefix"], i, msg.partition(), msg.offset())
        return on

    for i in range(count):
        p.produce(o["topic"], key="k%d" % (i % 10), value=wire.value(o["prefix"], i, size),
                  headers=wire.headers(o), on_delivery=report(i))
        p.poll(0)
        if rate:
            time.sleep(1.0 / rate)
    p.flush()
    if failed:
        raise failed[0]


def transact(o):
    # By default it would wait up to ten seconds after each connection that it loses.
    p, failed = Producer({"bootstrap.servers": o["bootstrap"], "transactional.id": o["id"], "reconnect.backoff.max.ms": 200}), []
    c = Consumer({"bootstrap.servers": o["bootstrap"], "group.id": o.get("group", "unused")})
    member = c.consumer_group_metadata()
    c.close()
    p.init_transactions(60)
    for n in range(int(o["count"])):
        p.begin_transaction()
        for record in wire.transaction(o, n):
            p.produce(o["topic"], on_delivery=lambda err, _: err and failed.append(KafkaException(err)), **record)
            p.flush()
        if failed:
            raise failed[0]
        if "group" in o:
            p.send_offsets_to_transaction([TopicPartition(o["topic"], 0, n + 1)], member, 60)
        (p.abort_transaction if n % 2 else p.commit_transaction)(60)


def transact_on(o):
    """One transaction after the other, with the library's defaults."""
    p = Producer({"bootstrap.servers": o["bootstrap"], "transactional.id": o["id"]})
    c = Consumer({"bootstrap.servers": o["bootstrap"], "group.id": o["id"]})
    member = c.consumer_group_metadata()
    c.close()
    p.init_transactions(60)
    n = 0
    while not wire.stopped.wait(0.2):
        p.begin_transaction()
        for record in wire.transaction(o, n):
            p.produce(o["topic"], **record)
        n += 1
        p.send_offsets_to_transaction([TopicPartition(o["topic"], 0, n)], member, 60)
        p.commit_transaction(60)
        wire.emit(event="committed")


def show(m):
    if m.error():
        raise KafkaException(m.error())
    wire.record(m.partition(), m.offset(), m.key(), m.value(), m.headers())


def consume(o):
    c = Consumer({"bootstrap.servers": o["bootstrap"], "group.id": "unused", "enable.auto.commit": False,
                  "auto.offset.reset": "earliest"})
    try:
        parts = c.list_topics(o["topic"], timeout=10).topics[o["topic"]].partitions
        c.assign([TopicPartition(o["topic"], p, confluent_kafka.OFFSET_BEGINNING) for p in parts])
        left = int(o["count"])
        while left > 0:
            m = c.poll(0.5)
            if m is None:
                continue
            if m.error() and m.error().retriable():
                continue
            show(m)
            left -= 1
    finally:
        c.close()


def read(o):
    c = Consumer({"bootstrap.servers": o["bootstrap"], "group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "error",
                  "isolation.level": o["isolation"], "enable.partition.eof": True, "fetch.wait.max.ms": 100, "check.crcs": True})
    readings, in_time = wire.readings(o, lambda *key: key), wire.in_time(o)
    unfinished = set(readings)
    try:
        c.assign([TopicPartition(*key, confluent_kafka.OFFSET_BEGINNING if r.start < 0 else r.start) for key, r in readings.items()])
        while unfinished and in_time():
            m = c.poll(0.1)
            if m is None:
                continue
            if not m.error():
                readings[m.topic(), m.partition()].add(m.offset(), m.timestamp(), m.key(), m.value(), m.headers())
            elif m.error().code() == confluent_kafka.KafkaError._PARTITION_EOF:
                unfinished.discard((m.topic(), m.partition()))
            else:
                raise KafkaException(m.error())
        for tp in c.position([TopicPartition(*key) for key in readings]):
            key = tp.topic, tp.partition
            # The library has no position in a partition from which it has got nothing.
            lag = c.get_watermark_offsets(tp, cached=True)[1] - tp.offset if tp.offset >= 0 else -1
            readings[key].report(*key, key not in unfinished, tp.offset, lag)
    finally:
        c.close()


def share(o: dict[str, str]) -> None:
    with confluent_kafka.ShareConsumer({"bootstrap.servers": o["bootstrap"], "group.id": o["group"], "max.poll.records": 7}) as c:
        c.subscribe([o["topic"]])
        left = int(o["count"])
        while left > 0:
            for m in c.poll(0.5):
                show(m)
                left -= 1
            for failure in filter(None, c.commit_sync().values()):
                raise failure


def group(o):
    conf = {"bootstrap.servers": o["bootstrap"], "group.id": o["group"], "enable.auto.commit": False,
            "auto.offset.reset": "earliest"}
    if "protocol" in o:
        conf["group.protocol"] = o["protocol"]  # the times are the cluster's then
    else:
        conf.update({"session.timeout.ms": wire.session(o), "heartbeat.interval.ms": wire.session(o) // 12})
    c = Consumer(conf)
    due = wire.Commits(o)
    try:
        mine = set()

        def changed(now):
            mine.clear()
            mine.update(now)
            wire.emit(event="assigned", partitions=sorted(mine), at=time.time_ns() // 1000)

        def gone(_, ps):
            changed(mine - {p.partition for p in ps})

        c.subscribe([o["topic"]], on_assign=lambda _, ps: changed(mine | {p.partition for p in ps}), on_revoke=gone, on_lost=gone)
        while not wire.stopped.is_set():
            ms = c.consume(500, 0.3)
            for m in ms:
                if m.error():
                    wire.emit(event="notice", error=str(m.error()))
                    continue
                show(m)
                due.some = True
            if not due.now():
                continue
            try:
                for tp in c.commit(asynchronous=False):
                    if tp.error:
                        raise KafkaException(tp.error)
                wire.emit(event="committed")
            except KafkaException as e:
                wire.emit(event="notice", error=str(e))
    finally:
        c.close()


def with_admin(call):
    def feature(o):
        # Held until the call has returned: collected earlier, it gives its calls up.
        a = AdminClient({"bootstrap.servers": o["bootstrap"]})
        call(a, o)
        a.poll(0)
    return feature


def wait(futures):
    for f in futures.values():
        f.result(20)


def create_topic(a, o):
    config = {o["name"]: o["value"]} if "name" in o else {}
    wait(a.create_topics([NewTopic(o["topic"], int(o["partitions"]), 3, config=config)]))


def describe_topic(a, o):
    f = a.describe_topics(confluent_kafka.TopicCollection([o["topic"]]))
    d = f[o["topic"]].result(20)
    wire.emit(event="result", partitions=len(d.partitions), replicas=len(d.partitions[0].replicas))


def create_partitions(a, o):
    wait(a.create_partitions([NewPartitions(o["topic"], int(o["partitions"]))]))


def describe_config(a, o):
    (f,) = a.describe_configs([ConfigResource(ResourceType.TOPIC, o["topic"])]).values()
    wire.emit(event="result", value=f.result(20)[o["name"]].value)


def alter_config(a, o):
    entry = ConfigEntry(o["name"], o["value"], incremental_operation=AlterConfigOpType.SET)
    wait(a.incremental_alter_configs([ConfigResource(ResourceType.TOPIC, o["topic"], incremental_configs=[entry])]))


def delete_records(a, o):
    wait(a.delete_records([TopicPartition(o["topic"], int(o["partition"]), int(o["offset"]))]))


def list_groups(a, o):
    r = a.list_consumer_groups().result(20)
    if r.errors:
        raise r.errors[0]
    wire.emit(event="result", groups=[g.group_id for g in r.valid])


def describe_group(a, o):
    d = a.describe_consumer_groups([o["group"]])[o["group"]].result(20)
    wire.emit(event="result", members=len(d.members))


def delete_group(a, o):
    wait(a.delete_consumer_groups([o["group"]]))


def delete_topic(a, o):
    wait(a.delete_topics([o["topic"]]))


FEATURES = {
    "produce": produce, "consume": consume, "read": read, "share": share, "group": group,
    "transact": transact, "transact-on": transact_on,
    "create-topic": with_admin(create_topic), "describe-topic": with_admin(describe_topic),
    "create-partitions": with_admin(create_partitions), "describe-config": with_admin(describe_config),
    "alter-config": with_admin(alter_config), "delete-records": with_admin(delete_records),
    "list-groups": with_admin(list_groups), "describe-group": with_admin(describe_group),
    "delete-group": with_admin(delete_group), "delete-topic": with_admin(delete_topic),
}

if __name__ == "__main__":
    wire.serve(FEATURES, sys.argv[1:])
