"""The arguments, settings and output of the Python programs that do what ../java/Ordinary.java does."""
import itertools
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator

bootstrap, name = sys.argv[1:3]
second_topic = os.environ.get("ORDINARY_SECOND_TOPIC", "")
topics = [os.environ.get("ORDINARY_TOPIC", "orders"), *second_topic.split()]
offsets = [int(offset) for offset in os.environ.get("ORDINARY_OFFSETS", "").replace(",", " ").split()]
every = int(os.environ.get("ORDINARY_RECORD_MS", "50")) / 1000
halfway = int(os.environ.get("ORDINARY_TRANSACTION_MS", "500")) / 2000


def say(what: str) -> None:
    line = what.replace("\n", " ")
    os.write(1, f"{time.time_ns() // 1_000_000} {line}\n".encode())


def client_id(role: str) -> str:
    return f"ordinary.{name}.{role}"


def role_on(topic: str, role: str) -> str:
    """Returns the name under which a producer or the consumer reports the records of a topic."""
    return f"second-{role}" if topic == second_topic else role


def idle() -> bool:
    return os.path.exists(os.environ.get("ORDINARY_IDLE_FILE", ""))


def ids() -> Iterator[str]:
    """Yields the ids of records or transactions, and waits while the test wants none."""
    for n in itertools.count():
        while idle():
            time.sleep(0.2)
        yield f"{name}-{n}"


def start(produce: Callable[[str], None], consume: Callable[[], None], transact: Callable[[], None], assign: Callable[[], None]) -> None:
    """Runs each role in a thread. If the test has given the consumers offsets, only they run."""
    if offsets:
        threads = [threading.Thread(target=role) for role in (consume, assign)]
    else:
        threads = [threading.Thread(target=produce, args=[topic]) for topic in topics]
        threads += [threading.Thread(target=role) for role in (consume, transact)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
