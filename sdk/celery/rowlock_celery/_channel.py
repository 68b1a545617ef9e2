"""The kombu channel. kombu's virtual channel keeps the declared exchanges and bindings, in this process only."""

from __future__ import annotations

import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from celery.exceptions import QueueNotFound
from kombu.exceptions import ContentDisallowed, DecodeError, OperationalError
from kombu.transport import virtual
from rowlock import errors
from rowlock._http import Message

from rowlock_celery import _bus, _celery, _events, _purge, _revocation, _routing
from rowlock_celery._cluster import Cluster
from rowlock_celery._consumer import Consumer, Handler

# The temporary queues that this process has used. rpc:// declares a queue on one connection, and consumes it on another.
_temporary: set[str] = set()


class Channel(virtual.Channel):
    """Publishes messages as tasks, and consumes tasks as messages."""

    supports_fanout = True
    do_restore = False  # the servers return the unacknowledged messages
    from_transport_options = ()

    def __init__(self, connection: Any, **options: Any) -> None:
        super().__init__(connection, **options)
        self._cluster: Cluster = connection.cluster
        self.consumer = Consumer(self, self._cluster, connection.inbox, _temporary)
        self._queue_by_tag: dict[str, str] = {}
        self._auto_deleted: set[str] = set()
        self._configured_exchanges: set[str] = set()

    # Queues. The methods with an underscore are those that kombu's virtual channel leaves to its subclasses.

    def _new_queue(self, queue: str, auto_delete: bool = False, **_: Any) -> None:
        if _bus.is_mailbox(queue) or (auto_delete and _bus.is_generated(queue)):
            _temporary.add(queue)
        elif auto_delete:
            self._auto_deleted.add(queue)

    def queue_bind(self, queue: str, exchange: str | None = None, *args: Any, **options: Any) -> None:
        """Bind a queue to an exchange."""
        super().queue_bind(queue, exchange, *args, **options)
        if queue in self._auto_deleted and self.typeof(exchange).type == "fanout":
            _temporary.add(queue)
        if exchange and _bus.is_reply_exchange(exchange):  # a reply can be sent before its consumer starts
            self.consumer.listen(queue)

    def _queue_bind(self, *_: Any) -> None:
        pass

    def _size(self, queue: str) -> int:
        if queue not in _temporary:
            with suppress(errors.NotFoundError, errors.DeniedError):  # kombu asks on every declaration, even an enqueuer's
                return int(self._cluster.get(f"/v1/queues/{self._cluster.queue(queue)}")["queue"]["pending"])
        return 0

    def _purge(self, queue: str) -> int:
        return 0 if queue in _temporary else _purge.purge(self._cluster, self._cluster.queue(queue))

    def queue_delete(self, queue: str, *args: Any, **options: Any) -> None:
        """Purge a durable queue, or stop listening to a temporary one."""
        if queue in _temporary:
            self.consumer.delete(queue)
        super().queue_delete(queue, *args, **options)

    # Publishing

    def basic_publish(self, message: Message, exchange: str, routing_key: str, **_: Any) -> None:
        """Send a message. Unless it is a monitoring event, it is on the disks of a quorum when this returns."""
        message["properties"]["delivery_info"].update(exchange=exchange, routing_key=routing_key)
        publication = self._publication(message, exchange, routing_key)
        if exchange in self.connection.event_exchanges:
            _events.sender.get().send(publication)
            return

        try:
            self._publish(publication)
        except errors.UnknownOutcomeError as e:  # kombu would retry a connection error, and the task could then run twice
            raise OperationalError(f"the message may or may not have been stored: {e}") from e

    def _publish(self, publication: _routing.Publication) -> None:
        tasks = _routing.route(publication)
        if lease := _celery.running_lease():  # a full quota accepts the follow-ups of a running task
            tasks = [task | {"added_by": lease} for task in tasks]
        if tasks:
            self._cluster.enqueue(tasks, publication.identity())
        elif publication.is_task:
            route = f"exchange {publication.exchange!r} with routing key {publication.routing_key!r}"
            raise QueueNotFound(f"{route} reaches no queue in task_queues, and no running worker of a Broadcast queue")
        if _bus.is_mailbox(publication.exchange) and not _bus.is_reply_exchange(publication.exchange):
            _revocation.revoke(self._cluster, _revocation.revoked_ids(publication.message))

    def _publication(self, message: Message, exchange: str, routing_key: str) -> _routing.Publication:
        is_task = "task" in message["headers"] or ("reply_to" in message["properties"] and self.connection.uses_protocol_1)
        if is_task and exchange:
            self._declare_configured_queues(exchange)
        exchange_type = self.typeof(exchange)
        if exchange:
            table = self.get_table(exchange) if exchange in self.state.exchanges else []
            queues = exchange_type.lookup(table, exchange, routing_key, None)
        else:
            queues = {routing_key}

        is_result = not is_task and not exchange and _bus.is_result_queue(routing_key)
        temporary = queues if is_result else queues & _temporary
        durable = queues - temporary
        return _routing.Publication(self._cluster, message, is_task, exchange, routing_key, exchange_type, durable, temporary)

    def _declare_configured_queues(self, exchange: str) -> None:
        """Declare the queues of `task_queues` that are bound to an exchange. Celery declares only one for each task."""
        if exchange in self._configured_exchanges:
            return
        for app in _celery.apps_of(self._cluster.url):
            for queue in list(app.amqp.queues.values()):
                if any(binding.exchange and binding.exchange.name == exchange for binding in (queue, *queue.bindings)):
                    queue(self).declare()
        self._configured_exchanges.add(exchange)

    # Consuming

    def basic_qos(self, prefetch_size: int = 0, prefetch_count: int = 0, apply_global: bool = False) -> None:
        """Limit the number of unacknowledged messages."""
        self.consumer.set_prefetch(prefetch_count)

    def basic_consume(
        self, queue: str, no_ack: bool, callback: Callable[[Any], None], consumer_tag: str, nowait: bool = False, **_: Any
    ) -> None:
        """Start to consume a queue. kombu sets `nowait` for all queues of a consumer but the last."""
        self._queue_by_tag[consumer_tag] = queue
        self.consumer.consume(queue, Handler(callback, no_ack), has_more=nowait)

    def basic_cancel(self, consumer_tag: str) -> None:
        """Stop consuming a queue."""
        if consumer_tag in self._queue_by_tag:
            self.consumer.cancel(self._queue_by_tag.pop(consumer_tag))

    def basic_get(self, queue: str, no_ack: bool = False, **_: Any) -> Any:
        """Return one message, or None."""
        return self.consumer.get(queue, no_ack)

    def basic_ack(self, delivery_tag: str, multiple: bool = False) -> None:
        """Complete a message. A worker's requests bypass this method; see `_celery.LeasedRequest`."""
        lease = self.consumer.lease(delivery_tag)
        if lease is None:
            return
        error = sys.exc_info()[1]
        if isinstance(error, DecodeError | ContentDisallowed):  # Celery acknowledges what it cannot decode, to drop it
            lease.fail_with("The message cannot be decoded", error)
        else:
            lease.complete()

    def basic_reject(self, delivery_tag: str, requeue: bool = False) -> None:
        """Return a message to its queue, or make it a dead letter."""
        lease = self.consumer.lease(delivery_tag)
        if lease is None:
            return
        error = sys.exc_info()[1]
        if requeue:
            lease.release()
        elif isinstance(error, KeyError) and self.consumer.worker is not None:
            lease.fail(f"NotRegistered: the worker has no task named {error}")
        elif error:
            lease.fail_with("The consumer rejected the message", error)
        else:
            lease.fail("The consumer rejected the message.")

    def basic_recover(self, requeue: bool = False) -> None:
        """Return all unacknowledged messages to their queues."""
        for lease in self.consumer.leases():
            lease.release()

    def close(self) -> None:
        """Close the sessions."""
        self.consumer.close()
        super().close()
