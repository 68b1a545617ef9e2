"""The connection to a cluster, which all of a process's kombu connections with the same URL share."""

from __future__ import annotations

import functools
import hashlib
import os
import re
import uuid
from collections.abc import Hashable
from typing import Any

from rowlock import _config, _fork, _plan, errors
from rowlock._http import Message, Transport
from rowlock._producer import Producer
from rowlock.client import RETRY_FOR, Client

from rowlock_celery import _url

_QUEUE_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,127}")
_NO_TOKEN = "this cluster requires a token: write rowlock://:TOKEN@HOST in broker_url, or set ROWLOCK_TOKEN_FILE"


class Cluster:
    """Safe for use by many threads, and after a fork."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.settings = _url.parse(url)
        scheme = "https://" if self.settings.tls else ""  # without one, ROWLOCK_TLS_CA decides
        addresses = [scheme + host for host in self.settings.hosts]
        config = _config.resolve(addresses or None, token=self.settings.token or None, advice=_url.ADVICE)
        if self.settings.tls and any(endpoint.scheme != "https" for endpoint in config.endpoints):
            raise errors.InvalidError("broker_url requires TLS, but the addresses in the environment do not use it")

        self._transport = Transport(config, retry_for=self.settings.timeout)
        self.client = Client(caller=self._transport, retry_for=self.settings.timeout)
        self._is_patient = False
        self._probing_process: int | None = None  # a patient process whose next connection probes the servers nevertheless
        self._producers = _fork.PerProcess(functools.partial(Producer, numbered=True))
        self.bus = self.queue("celery-bus")
        """The Rowlock queue that holds the messages of all temporary queues; see `_bus`."""

    def queue(self, name: str) -> str:
        """Return the name of the Rowlock queue for a durable queue of Celery."""
        return _valid_queue_name(self.settings.prefix + name)

    def be_patient(self) -> None:
        """Outlast a restart of the servers, because a worker that cannot send a retry or a link loses it.

        From now on, this process and its children retry for at least as long as the SDK does, and connect without a probe.
        """
        self._transport.retry_for = max(self.settings.timeout, RETRY_FOR)
        self._is_patient = True

    def probe_until_connected(self) -> None:
        """Probe for the first connection of this process, so that Celery's settings for retries at start-up apply."""
        self._probing_process = os.getpid()

    def connect(self) -> None:
        """Check that a server responds and accepts the token, unless this process is patient."""
        if self._is_patient and self._probing_process != os.getpid():
            return
        try:
            self.identity()
        except errors.DeniedError as e:
            if e.reason == "unauthenticated" and not self._transport.token():  # the servers' text names a flag of the CLI
                raise errors.DeniedError(_NO_TOKEN, status=e.status, reason=e.reason) from None
            raise
        self._probing_process = None

    def identity(self) -> Message:
        """Return the token's name and grants. Each address is tried once, because kombu retries connections itself."""
        for _ in self._transport.route.members[1:]:
            try:
                return self.get("/v1/whoami", retry_for=0.0)
            except errors.UnavailableError:
                continue
        return self.get("/v1/whoami", retry_for=0.0)

    def get(self, path: str, **options: Any) -> Message:
        """Read a resource."""
        response: Message = self._transport.call("GET", path, **options)
        return response

    def post(self, path: str, body: Message, **options: Any) -> Message:
        """Send a request that is safe to repeat."""
        response: Message = self._transport.call("POST", path, body, **options)
        return response

    def post_once(self, path: str, body: Message, **options: Any) -> Message:
        """Send a request with an ID, so that its retries are applied once."""
        return self.post(path, body | {"request_id": uuid.uuid4().hex}, **options)

    def enqueue(self, tasks: list[Message], identity: Hashable = None) -> None:
        """Enqueue each task once, and raise the first error. `identity` is that of `Producer.enqueue`."""
        for result in _plan.run(self._transport, self._producers.get().enqueue(tasks, identity=identity)):
            if isinstance(result, errors.RowlockError):
                raise result
            if result.get("error"):
                raise errors.from_status(result["error"])


@functools.cache
def cluster_of(url: str) -> Cluster:
    """Return the cluster of a broker URL."""
    return Cluster(url)


def digest(text: str) -> str:
    """Return a short name that stands for any text."""
    return hashlib.sha256(text.encode(errors="surrogatepass")).hexdigest()[:24]


@functools.lru_cache(maxsize=1024)
def _valid_queue_name(name: str) -> str:
    """Replace the characters that Rowlock does not allow. A digest keeps such names distinct."""
    if _QUEUE_NAME.fullmatch(name):
        return name
    readable = re.sub(r"[^A-Za-z0-9._-]", "-", name)[:100]
    return f"{readable}-{digest(name)[:8]}".lstrip("._-")
