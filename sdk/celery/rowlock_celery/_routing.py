"""Finds the queues that a message goes to.

The servers know no exchanges. The bindings of durable queues are those that the sender has declared, and the bindings of temporary
queues are read from the sessions of their consumers.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from dataclasses import dataclass
from typing import Any

from rowlock._http import Message

from rowlock_celery import _bus, _tasks
from rowlock_celery._cluster import Cluster

Listeners = Callable[[Cluster, str], list[_bus.Listener]]


@dataclass(slots=True)
class Publication:
    """A message, with what its sender's channel knows about its exchange."""

    cluster: Cluster
    message: Message
    is_task: bool
    """Whether the message calls a Celery task."""
    exchange: str
    routing_key: str
    exchange_type: Any
    """One of kombu's `ExchangeType` objects."""
    durable_queues: set[str]
    """The declared durable queues that match the routing key."""
    temporary_queues: set[str]
    """The same for temporary queues."""

    def identity(self) -> Hashable:
        """Return what a resend of a task shares with the original. The ID alone would also match a new call with a fixed ID."""
        if not self.is_task:
            return None
        headers = self.message["headers"]
        return str(headers.get("id")), str(headers.get("retries")), self.exchange, self.routing_key, self.message["body"]


def route(publication: Publication, listeners: Listeners = _bus.listeners) -> list[Message]:
    """Return a task for each queue that a message reaches."""
    cluster = publication.cluster
    queues = publication.durable_queues
    addresses = _addresses(publication, listeners)
    if not queues and not addresses:
        return []

    task = _tasks.new_task(cluster, publication.message)
    notice = {"on_failure": {"kind": _tasks.DEAD_LETTER}} if "task" in publication.message["headers"] else {}
    tasks = [task | notice | {"queue": cluster.queue(queue)} for queue in queues]
    tasks += [_bus.addressed(cluster, task, address, _ttl(publication)) for address in addresses]
    return tasks


def _addresses(publication: Publication, listeners: Listeners) -> set[str]:
    """Return the addresses of the temporary queues that a message reaches."""
    exchange = publication.exchange
    exchange_type = publication.exchange_type
    is_direct = exchange_type.type == "direct" and not _bus.is_reply_exchange(exchange)
    is_routed_task = publication.is_task and exchange_type.type != "fanout"
    if is_direct or is_routed_task:  # these are frequent, and must not cost a second request
        return {_bus.address(queue) for queue in publication.temporary_queues}

    table = []
    for listener in listeners(publication.cluster, exchange):
        table.append(exchange_type.prepare_bind(listener.address, exchange, listener.routing_key, None))
    return set(exchange_type.lookup(table, exchange, publication.routing_key, None))


def _ttl(publication: Publication) -> float:
    if _bus.is_reply_exchange(publication.exchange):
        return _bus.REPLY_TTL
    if publication.is_task or not publication.exchange:
        return _bus.LONG_TTL
    return _bus.MESSAGE_TTL
