"""The consuming half of a channel: its sessions, and the delivery of their leases as kombu messages."""

from __future__ import annotations

import logging
import os
import socket
import weakref
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple, Protocol

from rowlock import _fork
from rowlock._http import Message
from rowlock._worker.heartbeat_process import HeartbeatProcess
from rowlock.keyring import UnreadableError

from rowlock_celery import _bus, _payload, _tasks
from rowlock_celery._cluster import Cluster
from rowlock_celery._inbox import Inbox
from rowlock_celery._lease import LEASE_PROPERTY, Lease
from rowlock_celery._session import Session

log = logging.getLogger("rowlock.celery")

KEY_WAIT = 30.0  # seconds for which a task is postponed if this process lacks its payload key
NOTICE_PREFETCH = 16

# The consumers of temporary queues in this process; see `Consumer.get`.
_listening: _fork.PerProcess[weakref.WeakSet[Consumer]] = _fork.PerProcess(weakref.WeakSet)


class Handler(NamedTuple):
    """The arguments of `basic_consume`."""

    callback: Callable[[Any], None]
    no_ack: bool


class Worker(Protocol):
    """A Celery worker, which takes over the leases of the channel from which it gets its tasks."""

    name: str

    def start_helper(self) -> HeartbeatProcess | None:
        """Start a process that sends heartbeats, if the worker needs one."""

    def deliver(self, message: Any, callback: Callable[[Any], None]) -> None:
        """Pass a message on to Celery's callback."""

    def report_dead_letter(self, lease: Lease, read: Callable[[], Any]) -> None:
        """Handle the notice of a dead letter. `read` returns its message."""

    def drain(self) -> None:
        """Begin a warm shutdown. Any thread may call this."""


class Consumer:
    """Belongs to the thread that drains the connection.

    Each temporary queue has a session, and the durable queues share one. A session's queues are fixed, so a change retires it.
    """

    def __init__(self, channel: Any, cluster: Cluster, inbox: Inbox, temporary: set[str]) -> None:
        self.worker: Worker | None = None
        self._channel = channel
        self._cluster = cluster
        self._inbox = inbox
        self._temporary = temporary
        self._prefetch = 0
        self._handlers: dict[str, Handler] = {}
        self._queues: dict[Session, dict[str, str]] = {}  # for each session that is not closed, Celery's names by Rowlock's
        self._durable: Session | None = None
        self._notices: Session | None = None
        self._listeners: dict[str, Session] = {}  # by temporary queue
        self._getters: dict[str, Session] = {}  # by the queue of `get`
        self._delivered: weakref.WeakValueDictionary[str, Lease] = weakref.WeakValueDictionary()  # by delivery tag

    def set_prefetch(self, count: int) -> None:
        """Limit the unacknowledged messages of each session."""
        self._prefetch = count
        if self._durable is not None:
            self._durable.prefetch(count)
        for queue, session in self._listeners.items():
            if queue in self._handlers:
                session.prefetch(count)

    def listen(self, queue: str) -> Session:
        """Open the session of a temporary queue, so that senders find it. It leases nothing until `consume` is called."""
        if queue not in self._listeners:
            self._listeners[queue] = self._open([queue], "bus")
            _listening.get().add(self)
        return self._listeners[queue]

    def consume(self, queue: str, handler: Handler, has_more: bool) -> None:
        """Start to consume a queue. With `has_more`, the session waits for the other queues of the consumer."""
        self._handlers[queue] = handler
        if queue in self._temporary:
            self.listen(queue).prefetch(self._prefetch)
        if has_more:
            self._inbox.post(self._subscribe)
        else:
            self._subscribe()

    def cancel(self, queue: str) -> None:
        """Stop consuming a queue, and return its prefetched tasks."""
        self._handlers.pop(queue, None)
        if queue in self._listeners:
            self._listeners.pop(queue).retire()
        elif queue not in self._temporary:
            self._retire_durable()
            self._inbox.post(self._subscribe)  # not now, because a shutdown cancels the queues one by one
        for session, queues in self._queues.items():
            for name, celery_name in queues.items():
                if celery_name == queue:
                    session.release_waiting(name)

    def delete(self, queue: str) -> None:
        """Close the sessions of a temporary queue."""
        self.cancel(queue)
        self._getters.pop(queue, None)
        for session, queues in list(self._queues.items()):
            if queue in queues.values():
                session.close()

    def get(self, queue: str, no_ack: bool) -> Any:
        """Return one message, or None."""
        lease = self._take_prefetched(queue) or self._take(queue)
        message = self._read_or_end(lease, queue) if lease else None
        if message is not None:
            self._hand_over(message.lease, no_ack)
        return message

    def lease(self, delivery_tag: str) -> Lease | None:
        """Return the lease of a delivered message."""
        return self._delivered.get(delivery_tag)

    def leases(self) -> list[Lease]:
        """Return the leases that are not over."""
        return [lease for session in list(self._queues) for lease in session.leases()]

    def close(self) -> None:
        """Stop consuming. A worker may only be reconnecting, so its running tasks keep their leases until `close_sessions`."""
        self._handlers.clear()
        for session, queues in self._queues.items():
            session.retire()
            for queue in queues:
                session.release_waiting(queue)
        if self.worker is None:
            self.close_sessions()

    def close_sessions(self) -> None:
        """End all leases, and wait for their outcomes to be sent."""
        for session in self._queues:
            session.close()

    def has_sessions(self) -> bool:
        """Report whether a session is still open."""
        return not all(session.is_closed for session in self._queues)

    # Sessions

    def _subscribe(self) -> None:
        """Give the durable queues a session, unless they have one."""
        queues = [queue for queue in self._handlers if queue not in self._temporary]
        current = self._queues.get(self._durable, {}) if self._durable else {}
        if set(queues) == set(current.values()):
            return
        self._retire_durable()
        if not queues:
            return
        self._durable = self._open(queues, helper=self.worker.start_helper() if self.worker else None)
        self._durable.prefetch(self._prefetch)
        if self.worker is not None:  # a session gets failure tasks only if it lists its kinds, and then it gets no others
            self._notices = self._open(queues, "dead-letters", kinds=[_tasks.DEAD_LETTER])
            self._notices.prefetch(NOTICE_PREFETCH)

    def _retire_durable(self) -> None:
        for session in (self._durable, self._notices):
            if session is not None:
                session.retire()
        self._durable = None
        self._notices = None

    def _open(self, queues: list[str], role: str = "", helper: HeartbeatProcess | None = None, **info: object) -> Session:
        is_temporary = queues[0] in self._temporary
        if is_temporary:
            names = {self._cluster.bus: queues[0]}
            bindings = self._channel.state.queue_bindings(queues[0])
            info["labels"] = _bus.labels(queues[0], ((binding.exchange, binding.routing_key) for binding in bindings))
        else:
            names = {self._cluster.queue(queue): queue for queue in queues}
        name = self.worker.name if self.worker else f"{socket.gethostname()}-{os.getpid()}"
        info["worker_id"] = f"{name}-{role}" if role else name
        info["queues"] = [{"queue": queue} for queue in names]

        on_leases = partial(self._inbox.add, partial(self._deliver, names), is_temporary)
        session = Session(self._cluster, info, on_leases, self._on_drain, helper)
        session.open()
        self._queues = {other: served for other, served in self._queues.items() if not other.is_closed}
        self._queues[session] = names
        return session

    def _on_drain(self) -> None:
        if self.worker is not None:
            self.worker.drain()

    def _take(self, queue: str) -> Lease | None:
        if queue not in self._getters or self._getters[queue].is_closed:
            self._getters[queue] = self._open([queue], "get")
        return self._getters[queue].take()

    def _take_prefetched(self, queue: str) -> Lease | None:
        """Take a message from another channel. rpc:// polls for a result on one connection while it consumes on another."""
        for consumer in list(_listening.get()):
            lease = consumer.give_up_prefetched(queue)
            if lease is not None:
                return lease
        return None

    def give_up_prefetched(self, queue: str) -> Lease | None:
        """Remove an undelivered message of a temporary queue. Any thread may call this."""
        session = self._listeners.get(queue)
        return self._inbox.remove_first(lambda lease: lease.session is session and not lease.is_over)

    # Messages

    def _deliver(self, names: dict[str, str], lease: Lease) -> None:
        queue = names[lease.task["queue"]]
        handler = self._handlers.get(queue)
        if handler is None:
            lease.release()
            return
        if self.worker is not None and lease.task["kind"] == _tasks.DEAD_LETTER:
            self.worker.report_dead_letter(lease, partial(self._read, lease, queue))
            return

        message = self._read_or_end(lease, queue)
        if message is None:
            return
        if self.worker is not None and not handler.no_ack:
            self.worker.deliver(message, handler.callback)
        else:
            self._hand_over(lease, handler.no_ack)
            handler.callback(message)

    def _hand_over(self, lease: Lease, no_ack: bool) -> None:
        lease.session.begin(lease)
        if no_ack:
            lease.complete()

    def _read_or_end(self, lease: Lease, queue: str) -> Any:
        try:
            return self._read(lease, queue)
        except UnreadableError as e:
            log.warning("task %s is left to another worker: %s", lease.task["id"], e)
            lease.snooze(KEY_WAIT, f"it waits for a worker {e.lacking}")
        except Exception as e:
            error = lease.fail_with("The payload is not a readable Celery message", e)
            log.error("task %s becomes a dead letter. %s", lease.task["id"], error)
        return None

    def _read(self, lease: Lease, queue: str) -> Any:
        task = lease.task
        raw: Message = _payload.decode(task, _tasks.payload_kind(task), self._cluster.client.codec)
        properties = raw["properties"]
        properties["delivery_tag"] = lease.token
        # The servers repeat an attempt that times out after a quota has delayed its follow-ups, even if it must not repeat.
        if not task["timeout_seconds"]:
            properties[LEASE_PROPERTY] = {"task_id": task["id"], "token": lease.token}
        properties["delivery_info"] = {"exchange": "", "routing_key": queue, **properties["delivery_info"]}
        properties["delivery_info"]["redelivered"] = task["redelivered"]
        message = self._channel.Message(raw, channel=self._channel)
        message.lease = lease
        self._delivered[lease.token] = lease
        return message
