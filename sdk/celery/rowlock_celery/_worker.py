"""Connects a Celery worker to the leases of its tasks."""

from __future__ import annotations

import json
import logging
import threading
from base64 import b64encode
from collections.abc import Callable
from datetime import datetime, timedelta, timezone
from functools import partial
from typing import Any

from celery import bootsteps, signals
from celery.worker import state
from rowlock import errors
from rowlock._worker.heartbeat_process import HeartbeatProcess

from rowlock_celery import _celery, _dead_letters, _revocation, _startup, _tasks, _url
from rowlock_celery._cluster import Cluster
from rowlock_celery._consumer import Consumer
from rowlock_celery._inbox import Inbox
from rowlock_celery._lease import INTERRUPTED, Lease

log = logging.getLogger("rowlock.celery")

MAX_RESULT_LENGTH = 1024
CLOCK_DIFFERENCE = timedelta(seconds=5)  # how much earlier than its ETA a task can arrive, unless an operator has asked for that
REVOCATION_INTERVAL = 1.0  # seconds between searches for revoked tasks among the prefetched ones


def watch_workers() -> None:
    """Attach to the workers that start from now on."""
    signals.worker_init.connect(_on_worker_init)
    signals.task_received.connect(_on_task_received)


def _on_worker_init(sender: Any, **_: Any) -> None:
    try:
        _attach(sender)
    except errors.RowlockError as e:
        raise SystemExit(f"rowlock-celery: {e}") from None  # Celery would only log any other exception


def _attach(controller: Any) -> None:
    """Prepare a worker before its pool forks."""
    reader = controller.app.connection_for_read().transport
    if reader.driver_type == "rowlock":
        _startup.check_version()
        _startup.check_pool(controller.pool_cls)
        reader.cluster.be_patient()
        reader.cluster.probe_until_connected()
        controller.app.steps["consumer"].add(Step)

    writer = controller.app.connection_for_write().transport  # with `broker_write_url`, it has a URL of its own
    if writer.driver_type == "rowlock":
        writer.cluster.be_patient()


def _on_task_received(request: Any, **_: Any) -> None:
    worker = getattr(request.message, "rowlock_worker", None)
    if worker is not None:
        worker.adopt(request)


class Step(bootsteps.StartStopStep):
    """The part of Celery's consumer that starts a `Worker`."""

    requires = ("celery.worker.consumer.connection:Connection",)
    _worker: Worker | None = None
    _prefetch_count = 0  # when the consumer last stopped

    def __init__(self, consumer: Any, **options: Any) -> None:
        super().__init__(consumer, **options)
        self._prefetches = not consumer.app.conf.get("worker_disable_prefetch")
        if not self._prefetches:
            _prefetch_one_task_per_slot(consumer)

    def start(self, consumer: Any) -> None:
        """Take over the channel of the tasks. Celery calls this again after it has reconnected."""
        if self._worker is None:
            _prepare_queues(consumer)
            self._worker = Worker(consumer, prefetches=self._prefetches)
        self._worker.attach()
        if self._prefetch_count:
            self._worker.post(partial(self._restore_prefetch_count, consumer))

    def _restore_prefetch_count(self, consumer: Any) -> None:
        """Undo Celery's reduction after a reconnection. Celery would undo it in acknowledgements, which our requests bypass."""
        consumer.qos.value = self._prefetch_count

    def stop(self, consumer: Any) -> None:
        """Prepare for the stop of the pool."""
        if self._worker is not None:
            self._worker.stop()
        if consumer.qos is not None:
            self._prefetch_count = consumer.qos.value

    def shutdown(self, consumer: Any) -> None:
        """End the remaining leases. The pool has stopped."""
        if self._worker is not None:
            self._worker.close()

    def info(self, consumer: Any) -> dict[str, Any]:
        """Replace the broker in `celery inspect stats`, where Celery would show the URL with its token."""
        return {"broker": {"transport": "rowlock", "hostname": _url.masked(consumer.conninfo.hostname)}}


def _prefetch_one_task_per_slot(consumer: Any) -> None:
    """Implement `worker_disable_prefetch`, together with `LeasedRequest.acknowledge`. Celery does so only for Redis."""
    logging.getLogger("celery.worker.consumer.tasks").addFilter(_is_not_about_disabled_prefetch)
    consumer.prefetch_multiplier = 1
    consumer.initial_prefetch_count = consumer.controller.max_concurrency or consumer.pool.limit  # the first with --autoscale


def _is_not_about_disabled_prefetch(record: logging.LogRecord) -> bool:
    """Drop Celery's warning that it ignores the setting."""
    return "worker_disable_prefetch" not in record.getMessage()


def _prepare_queues(consumer: Any) -> None:
    """Check the settings and the token, and set the retention of the worker's queues."""
    cluster: Cluster = consumer.connection.transport.cluster
    queues = consumer.app.amqp.queues.consume_from.values()
    names = [cluster.queue(queue.name) for queue in queues if not (queue.auto_delete and queue.exchange.type == "fanout")]
    _startup.warn_of_untested_version()
    _startup.warn_of_ignored_arguments(cluster, queues)
    _startup.check_roles(cluster.identity(), [*names, cluster.bus])
    _startup.set_retention(cluster, names)


class Worker:
    """Implements `_consumer.Worker` and `_celery.Worker`. It outlasts Celery's connections, as the running tasks do."""

    def __init__(self, consumer: Any, *, prefetches: bool) -> None:
        self.name: str = consumer.hostname
        self.prefetches = prefetches
        self.pool = consumer.pool
        self.has_children: bool = consumer.pool.uses_semaphore
        self._consumer = consumer
        self._cluster: Cluster = consumer.connection.transport.cluster
        self._inbox: Inbox = consumer.connection.transport.inbox
        self._channel_consumers: list[Consumer] = []  # of this connection, and of earlier ones whose tasks may still run
        self._timer: Any = None

    # For the channel

    def start_helper(self) -> HeartbeatProcess | None:
        """Start a process that sends heartbeats, if tasks run in this one and so can block its threads."""
        helper = None if self.has_children else HeartbeatProcess.start(self._cluster.client)
        if helper is not None:
            helper.omit_starts()
        return helper

    def deliver(self, message: Any, callback: Callable[[Any], None]) -> None:
        """Pass a message on to Celery, which calls `adopt` if it accepts the task."""
        lease: Lease = message.lease
        celery_id = message.headers.get("id")
        if lease.task["kind"] == _tasks.REVOKED:
            state.revoked.add(celery_id)
            callback(message)
            lease.complete()
            return
        if message.errors:
            lease.fail_with("The message cannot be decoded", message.errors[0][1])

        message.rowlock_worker = self
        was_revoked = celery_id in state.revoked
        callback(message)
        if lease.request is not None or lease.is_over:
            return
        if celery_id in state.revoked:
            lease.cancel()
            if not was_revoked:  # it has expired; see `LeasedRequest.revoked`
                state.revoked.discard(celery_id)
        else:  # the task has a strategy of its own, which acknowledges the message
            lease.session.begin(lease)

    def fail(self, lease: Lease, error: Exception) -> None:
        """Fail a lease whose delivery has raised an exception. Celery would stop, and so would each worker that gets it next."""
        if isinstance(error, self._consumer.connection_errors):  # Celery reconnects, and the task returns to its queue
            raise error
        stored = lease.fail_with("Celery cannot read the message", error)
        log.error("the delivery of task %s has failed. %s", lease.task["id"], stored)

    def report_dead_letter(self, lease: Lease, read: Callable[[], Any]) -> None:
        """Handle the notice of a dead letter."""
        _dead_letters.report(self._consumer.app, lease, read)

    def drain(self) -> None:
        """Begin a warm shutdown."""
        log.warning("an operator is draining this worker: it stops when its tasks have finished")
        state.should_stop = 0  # the exit status
        self.post(lambda: None)

    # For requests

    def adopt(self, request: Any) -> None:
        """Tie a request to its lease."""
        lease: Lease = request.message.lease
        _celery.adopt(request, lease, self)
        lease.request = request
        lease.on_lost = partial(self.post, request.on_lease_lost)
        if lease.task["attempt"] > 1 and not request.task.acks_late:
            lease.fail(f"{INTERRUPTED} Cause: an earlier attempt timed out or lost its worker.")
        if _was_brought_forward(request):
            _celery.clear_eta(request)

    def post(self, call: Callable[[], object]) -> None:
        """Make a call on Celery's loop."""
        self._inbox.post(call)

    def submit(self, request: Any) -> None:
        """Pass a request that already has a slot to the pool again."""
        _celery.submit(self._consumer.controller, request)

    def complete(self, lease: Lease, result: str) -> None:
        """Complete a task with a text that stands for its result."""
        data = json.dumps(result[:MAX_RESULT_LENGTH], ensure_ascii=False).encode(errors="replace")
        data = self._cluster.client.codec.encode(f"result:{lease.task['id']}", data)
        lease.complete(b64encode(data).decode())

    def revoke_if_known(self, celery_id: str | None) -> None:
        """Make a revocation permanent if it arrived before the task's retry or link was sent."""
        if celery_id is not None and celery_id in state.revoked:
            threading.Thread(target=self._revoke, args=[celery_id], name="rowlock-revoke").start()

    def _revoke(self, celery_id: str) -> None:
        try:
            _revocation.revoke(self._cluster, [celery_id])
        except errors.RowlockError as e:
            log.warning("the revocation of task %s lasts only as long as this worker: %s", celery_id, e)

    # For the step

    def attach(self) -> None:
        """Take over the channel of Celery's current connection."""
        connection = self._consumer.connection
        inbox: Inbox = connection.transport.inbox
        inbox.on_error = self.fail
        if inbox is not self._inbox:
            inbox.take_over(self._inbox)
            self._inbox = inbox

        current: Consumer = connection.default_channel.consumer
        current.worker = self
        self._channel_consumers = [*filter(Consumer.has_sessions, self._channel_consumers), current]
        self._timer = self._consumer.timer.call_repeatedly(REVOCATION_INTERVAL, self.discard_revoked)

    def _leases(self) -> list[Lease]:
        return [lease for consumer in self._channel_consumers for lease in consumer.leases()]

    def discard_revoked(self) -> None:
        """Discard the prefetched tasks that are revoked. Celery would wait for their turn, and forget them if it stopped first."""
        if not state.revoked:
            return
        for lease in self._leases():
            request = lease.request
            if request is not None and not lease.is_running and request.id in state.revoked:
                request.revoked()

    def stop(self) -> None:
        """Settle the requests that Celery forgets when its consumer stops."""
        self._timer.cancel()
        self.discard_revoked()
        for lease in self._leases():
            if lease.request is not None:
                lease.request.on_pool_flushed()

    def close(self) -> None:
        """Close the sessions of all connections."""
        for consumer in self._channel_consumers:
            consumer.close()
            consumer.close_sessions()


def _was_brought_forward(request: Any) -> bool:
    """Report whether the servers have delivered a task before its ETA, as they do for 'rowlock task retry'."""
    if request.eta is None or not _tasks.always_waits_for_eta(request.message.headers):
        return False
    due_at = _tasks.run_at(request.message.headers)
    return due_at is not None and due_at - datetime.now(timezone.utc) > CLOCK_DIFFERENCE
