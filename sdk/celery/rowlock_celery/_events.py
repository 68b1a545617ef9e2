"""Sends monitoring events in the background, because Celery publishes them on its event loop."""

from __future__ import annotations

import logging
import math
import threading
import time

from rowlock import _fork, errors

from rowlock_celery import _bus, _routing
from rowlock_celery._cluster import Cluster

log = logging.getLogger("rowlock.celery")

MAX_WAITING_BYTES = 8 << 20  # further events are dropped
OVERHEAD_BYTES = 1000  # of an event in memory, besides its body
LINGER = 0.05  # seconds for which events are collected
LISTENERS_MAX_AGE = 1.0  # seconds after which a new monitor gets events


class EventSender:
    """Sends events in batches, and drops those that it cannot send. Nothing is written while no monitor listens."""

    def __init__(self) -> None:
        # By cluster and exchange, with the time of the request.
        self._listeners: dict[tuple[Cluster, str], tuple[float, list[_bus.Listener]]] = {}
        self._changed = threading.Condition()  # guards the fields below
        self._waiting: list[_routing.Publication] = []
        self._waiting_bytes = 0
        self._is_running = False

    def send(self, event: _routing.Publication) -> None:
        """Queue an event."""
        with self._changed:
            if self._waiting_bytes > MAX_WAITING_BYTES:
                return
            self._waiting.append(event)
            self._waiting_bytes += len(event.message["body"]) + OVERHEAD_BYTES
            if not self._is_running:
                self._is_running = True
                threading.Thread(target=self._run, name="rowlock-events", daemon=True).start()

    def wait(self, timeout: float) -> None:
        """Wait until the queued events have been sent."""
        with self._changed:
            self._changed.wait_for(lambda: not self._is_running, timeout)

    def _run(self) -> None:
        while events := self._next_batch():
            for cluster in {event.cluster for event in events}:
                try:
                    self._enqueue(cluster, [event for event in events if event.cluster is cluster])
                except errors.UnavailableError:
                    pass  # the SDK has logged the outage
                except Exception as e:
                    log.warning("monitoring events were dropped: %s", e)

    def _next_batch(self) -> list[_routing.Publication]:
        time.sleep(LINGER)
        with self._changed:
            events = self._waiting
            self._waiting = []
            self._waiting_bytes = 0
            self._is_running = bool(events)
            self._changed.notify_all()
        return events

    def _enqueue(self, cluster: Cluster, events: list[_routing.Publication]) -> None:
        tasks = []
        for event in events:
            tasks += _routing.route(event, self._recent_listeners)
        if tasks:
            cluster.enqueue(tasks)

    def _recent_listeners(self, cluster: Cluster, exchange: str) -> list[_bus.Listener]:
        read_at, listeners = self._listeners.get((cluster, exchange), (-math.inf, []))
        if time.monotonic() - read_at > LISTENERS_MAX_AGE:
            listeners = _bus.listeners(cluster, exchange)
            self._listeners[cluster, exchange] = (time.monotonic(), listeners)
        return listeners


sender = _fork.PerProcess(EventSender)
