"""The kombu transport for `rowlock://`."""

from __future__ import annotations

import functools
import os
import time
from typing import Any

from kombu.transport import virtual
from rowlock import __version__, errors

from rowlock_celery import _celery, _events, _startup, _url, _worker
from rowlock_celery._channel import Channel
from rowlock_celery._cluster import Cluster, cluster_of
from rowlock_celery._inbox import Inbox

LAST_EVENTS_WAIT = 2.0  # seconds

# kombu imports this module when it first sees the URL, which is before Celery starts a worker or sends a task.
_celery.watch_argument_reprs()
_worker.watch_workers()


class Transport(virtual.Transport):
    """One kombu connection. It has no network connection of its own: those belong to the `Cluster`."""

    Channel = Channel
    can_parse_url = True
    driver_name = "rowlock"
    driver_type = "rowlock"
    implements = virtual.Transport.implements.extend(asynchronous=True, exchange_type=frozenset(["direct", "topic", "fanout"]))
    connection_errors = (*virtual.Transport.connection_errors, errors.UnavailableError)

    def __init__(self, client: Any, **options: Any) -> None:
        super().__init__(client, **options)
        client.cycle = None  # the SDK fails over between the alternatives of the URL, and kombu cannot parse them
        self.inbox: Inbox
        self._hub: Any = None
        self._process = os.getpid()

    @functools.cached_property
    def cluster(self) -> Cluster:
        """The cluster. This raises an error if the URL is invalid."""
        return cluster_of(_celery.url_of(self.client))

    @functools.cached_property
    def event_exchanges(self) -> set[str]:
        """The exchanges of monitoring events."""
        return {app.conf.event_exchange for app in _celery.apps_of(self.cluster.url)}

    @functools.cached_property
    def uses_protocol_1(self) -> bool:
        """Whether tasks are sent in Celery's old format, which has their names in the body instead of a header."""
        return any(app.conf.task_protocol == 1 for app in _celery.apps_of(self.cluster.url))

    def driver_version(self) -> str:
        """Return the version of this package."""
        return __version__

    def as_uri(self, uri: str, include_password: bool = False, mask: str = "**") -> str:
        """Return the URL, normally without its token."""
        return uri if include_password else _url.masked(uri, mask)

    def establish_connection(self) -> Any:
        """Connect; see `Cluster.connect`."""
        _startup.warn_of_ignored_options(self.client)
        self.cluster.connect()
        self.inbox = Inbox()
        return super().establish_connection()

    def close_connection(self, connection: Any) -> None:
        """Close the channels."""
        super().close_connection(connection)
        if self._process != os.getpid():  # the parent's event loop shares its descriptors with this process
            return
        _events.sender.get().wait(LAST_EVENTS_WAIT)
        if self._hub is not None:
            self._hub.remove(self.inbox.socket)
            self._hub = None
        self.inbox.close()

    def register_with_event_loop(self, connection: Any, loop: Any) -> None:
        """Deliver messages on a worker's event loop."""
        self._hub = loop
        loop.add_reader(self.inbox.socket, self.inbox.process)

    def drain_events(self, connection: Any, timeout: float | None = None) -> None:
        """Deliver one message, or raise `socket.timeout`."""
        started_at = time.monotonic()
        while not self.inbox.process():
            remaining = None if timeout is None else max(started_at + timeout - time.monotonic(), 0)
            if not self.inbox.wait(remaining):
                raise TimeoutError
