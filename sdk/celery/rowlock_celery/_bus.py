"""Temporary queues, which carry control commands, their replies, events, broadcasts and the results of rpc://.

Celery creates such queues freely, and they end with their consumer. So they share one Rowlock queue, the bus. The session of a
consumer has the queue's address and bindings as labels, and each message requires the label with that address.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from typing import NamedTuple

from rowlock._http import Message

from rowlock_celery._cluster import Cluster, digest
from rowlock_celery._url import DAY

# How many seconds a message waits for its consumer. A message without one makes the bus count as stuck, so these are short.
REPLY_TTL = 3
MESSAGE_TTL = 60
LONG_TTL = DAY  # a broadcast task can wait behind a long one, and a result until the application asks for it

_ADDRESS = "celery_inbox"
_BINDING = "celery_binding_"
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$")


class Listener(NamedTuple):
    """A binding of a temporary queue that has a consumer."""

    address: str
    routing_key: str


def is_mailbox(name: str) -> bool:
    """Report whether a queue or an exchange belongs to Celery's remote control."""
    return name.endswith(".pidbox")


def is_reply_exchange(name: str) -> bool:
    """Report whether an exchange carries the replies to control commands."""
    return name.startswith("reply.") and is_mailbox(name)


def is_generated(queue: str) -> bool:
    """Report whether the name of a queue ends with a UUID."""
    return _UUID.search(queue) is not None


def is_result_queue(queue: str) -> bool:
    """Report whether a name is that of a queue of rpc://, which its senders do not declare."""
    return _UUID.match(queue) is not None


def address(queue: str) -> str:
    """Return the address of a temporary queue."""
    return digest(queue)


def addressed(cluster: Cluster, task: Message, to: str, ttl: float) -> Message:
    """Return a copy of a task for the temporary queue with an address."""
    return {"ttl_seconds": ttl} | task | {"queue": cluster.bus, "require": {_ADDRESS: to}}


def labels(queue: str, bindings: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Return the labels of the session that consumes a temporary queue. Each binding is an exchange and a routing key."""
    return {_ADDRESS: address(queue)} | {f"{_BINDING}{i}": json.dumps(binding) for i, binding in enumerate(bindings)}


def listeners(cluster: Cluster, exchange: str) -> list[Listener]:
    """Return the bindings to an exchange of the temporary queues that have a consumer."""
    prefix = f"[{json.dumps(exchange)},"  # how `labels` starts such a binding
    found = []
    for worker in cluster.get("/v1/workers", query={"label_value_prefix": prefix})["workers"]:
        info = worker["info"]
        if _ADDRESS not in info["labels"] or info["queues"][0]["queue"] != cluster.bus:
            continue
        for name, value in info["labels"].items():
            if name.startswith(_BINDING) and value.startswith(prefix):
                _, routing_key = json.loads(value)
                found.append(Listener(info["labels"][_ADDRESS], routing_key))
    return found
