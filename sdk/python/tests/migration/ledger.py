"""What the handlers of both applications do, and a record of it that the test can read."""

import json
import os
import time

import redis


def connect():
    return redis.Redis(unix_socket_path=os.environ["REDIS_SOCKET"])


def note(key, value=True):
    with connect() as connection:
        connection.rpush(f"ledger/{key}", json.dumps(value))


def read(key):
    with connect() as connection:
        return [json.loads(value) for value in connection.lrange(f"ledger/{key}", 0, -1)]


def act(key, what, sleep=time.sleep):
    """Record a run, and then fail, wait for a gate or return a value."""
    note(key, what)
    if what in ("KeyError", "OSError"):
        raise KeyError if what == "KeyError" else OSError
    while what == "wait" and not read(f"{key}/gate"):
        sleep(0.05)
    return os.getpid() if what == "pid" else what
