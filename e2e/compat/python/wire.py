"""What the Python clients have in common: options, values, printed lines."""
import hashlib
import json
import signal
import sys
import threading
import time

lock = threading.Lock()
stopped = threading.Event()


class Unsupported(Exception):
    """The library cannot do it with any broker."""


def emit(**event):
    with lock:
        sys.stdout.write(json.dumps(event) + "\n")
        sys.stdout.flush()


def value(prefix, i, size):
    b = ("%s-%d." % (prefix, i)).encode()
    if size <= len(b):
        return b
    filling = bytes(ord("a") + j % 26 for j in range(26)) * (size // 26 + 1)
    return b + filling[len(b):size]


def transaction(o, n):
    """The two records of transaction n."""
    return [{"key": b"k%d" % (i % 10), "value": value(o["prefix"], i, 0), "partition": i % 2} for i in (2 * n, 2 * n + 1)]


def headers(o):
    if "headers" not in o:
        return []
    return [("name", "k\u00e4se".encode()), ("twice", b"1"), ("twice", b"2"), ("bin", b"\x80\xff")]


def acked(prefix, i, partition, offset):
    emit(event="acked", value="%s-%d" % (prefix, i), partition=partition, offset=offset)


def record(partition, offset, key, val, hs):
    emit(event="record", partition=partition, offset=offset, key=(key or b"").decode(),
         value=val.split(b".")[0].decode(), sum=hashlib.sha256(val).hexdigest(),
         headers=[[k, (v or b"").hex()] for k, v in (hs or [])])


class Reading:
    """One partition of the feature read. It starts at the log's beginning if start is negative."""

    def __init__(self, start, end):
        self.start, self.end, self.records = start, end, []

    def add(self, offset, *fields):
        self.records.append("%d %r" % (offset, fields))

    def report(self, topic, partition, finished, position, lag):
        emit(event="partition", topic=topic, partition=partition, finished=finished, offset=position, lag=lag, records=self.records)


def readings(o, key):
    """Returns a Reading for each key(topic, partition)."""
    logs = [log.split(":") for log in o["logs"].split(",")]
    return {key(topic, p): Reading(int(start), int(end)) for topic, start, end in logs for p in range(int(o["partitions"]))}


def in_time(o):
    """Returns a function that is true until the time for a read is over."""
    deadline = time.monotonic() + int(o["within"])
    return lambda: time.monotonic() < deadline


def session(o):
    return int(o.get("session", 6000))


class Commits:
    """When a member of a consumer group commits."""

    def __init__(self, o):
        self.every = int(o.get("commit", 0)) / 1000
        self.last = time.monotonic()
        self.some = False  # records were read since

    def now(self):
        if not self.some or time.monotonic() - self.last < self.every:
            return False
        self.some, self.last = False, time.monotonic()
        return True


def run(features, args):
    o = dict(a.split("=", 1) for a in args[1:] if "=" in a)
    try:
        features[args[0]](o)
        emit(event="done")
    except Unsupported as e:
        emit(event="unsupported", error=str(e))
    except Exception as e:
        emit(event="error", error="%s: %s" % (type(e).__name__, e))


def serve(features, args):
    signal.signal(signal.SIGTERM, lambda *_: stopped.set())
    if args[0] != "-":
        run(features, args)
        return
    for line in sys.stdin:
        run(features, line.split())
