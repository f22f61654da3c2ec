"""backlog.py BOOTSTRAP TOPIC GROUP RECORDS: accepts them for at most 5 s from the first on, and prints the rate."""
import sys
import time

from confluent_kafka import ShareConsumer


def main(bootstrap: str, topic: str, group: str, records: str) -> None:
    with ShareConsumer({"bootstrap.servers": bootstrap, "group.id": group, "max.poll.records": 10}) as c:
        c.subscribe([topic])
        first = 0
        while first == 0:
            first = len(c.poll(0.5))
        began, taken = time.monotonic(), 0
        while first + taken < int(records) and time.monotonic() - began < 5:
            taken += len(c.poll(0.5))
        print("records/s", round(taken / (time.monotonic() - began)))


main(*sys.argv[1:])
