"""What is checked and set up before a worker takes tasks."""

from __future__ import annotations

import functools
import logging
import shlex
from collections.abc import Iterable
from fnmatch import fnmatchcase
from typing import Any

import celery
from celery.concurrency import get_implementation
from rowlock import errors
from rowlock._http import Message

from rowlock_celery._cluster import Cluster

log = logging.getLogger("rowlock.celery")

# The versions of Celery whose private names `_celery` is tested with.
OLDEST = (5, 4)
NEWEST_TESTED = (5, 6)

# The roles that a worker needs, each with the roles that include it. It enqueues retries, links and replies.
_ROLES = {"worker": ("worker", "admin"), "producer": ("producer", "operator", "admin")}

# kombu's connection reads these itself.
_GENERIC_OPTIONS = {
    "callback",
    "connect_retries_timeout",
    "errback",
    "interval_max",
    "interval_start",
    "interval_step",
    "max_retries",
}

# The arguments for RabbitMQ that a kombu queue has as attributes.
_QUEUE_ATTRIBUTES = ("expires", "max_length", "max_length_bytes", "max_priority", "message_ttl")
_AMQP_ADVICE = "to run 9 first, as RabbitMQ does, add priority=amqp to the broker_url of every producer and worker"

# In seconds. Nobody reads old messages on the bus.
_BUS_SETTINGS = {"retention_seconds": 60, "dead_letter_retention_seconds": 1}


def check_version() -> None:
    """Raise an error if this version of Celery is too old."""
    if tuple(celery.VERSION[:2]) < OLDEST:
        raise errors.InvalidError(f"this package requires Celery {_dotted(OLDEST)} or later, but {celery.__version__} is installed")


def warn_of_untested_version() -> None:
    """Warn if this version of Celery is newer than those that are tested."""
    if tuple(celery.VERSION[:2]) > NEWEST_TESTED:
        tested = f"{_dotted(OLDEST)} to {_dotted(NEWEST_TESTED)}"
        _warn_once(f"rowlock-celery is untested with Celery {celery.__version__}: it is tested with {tested}")


def _dotted(version: tuple[int, int]) -> str:
    return f"{version[0]}.{version[1]}"


def check_pool(pool: object) -> None:
    """Raise an error if a pool, given by its name or its class, is not supported."""
    if any(base.__module__ == "celery.concurrency.eventlet" for base in get_implementation(pool).__mro__):
        raise errors.InvalidError("the eventlet pool is not supported: use --pool gevent")


def check_roles(identity: Message, queues: Iterable[str]) -> None:
    """Raise an error if the token lacks a role on one of the queues."""
    if not identity["access_control"] or identity["name"] == "anonymous":
        return
    for queue in queues:
        granted = {grant["role"] for grant in identity["grants"] if _covers(grant, queue)}
        for role, sufficient in _ROLES.items():
            if granted.isdisjoint(sufficient):
                raise errors.DeniedError(
                    f"a Celery worker needs the {role} role on queue {queue}, which token {identity['name']} lacks"
                )


def _covers(grant: Message, queue: str) -> bool:
    return any(fnmatchcase(queue, pattern) for pattern in grant["queues"] or ["*"])


def set_retention(cluster: Cluster, queues: Iterable[str]) -> None:
    """Limit how long dead letters are kept, because each takes memory on the servers and Celery applications expect none."""
    _set_once(cluster, cluster.bus, _BUS_SETTINGS)
    if cluster.settings.dead_letter_retention:
        for queue in queues:
            _set_once(cluster, queue, {"dead_letter_retention_seconds": cluster.settings.dead_letter_retention})


def _set_once(cluster: Cluster, name: str, settings: Message) -> None:
    """Change a queue's settings, unless it has a retention for dead letters, or the change could delete existing ones."""
    try:
        queue = cluster.get(f"/v1/queues/{name}")["queue"]
    except errors.NotFoundError:
        queue = {"settings": {}, "dead_letter": 0}
    if queue["settings"].get("dead_letter_retention_seconds"):
        return

    problem = "it already has dead letters"
    if name == cluster.bus or not int(queue["dead_letter"]):
        try:
            cluster.post_once(f"/v1/queues/{name}", {"settings": settings})
            return
        except errors.DeniedError:
            problem = "the token lacks the operator role"
    command = ["rowlock", "queue", "set", name]
    for key, value in settings.items():
        command += [f"--{key.removesuffix('_seconds').replace('_', '-')}", f"{value:.0f}s"]
    log.warning("queue %s keeps dead letters forever, because %s: run '%s'", name, problem, shlex.join(command))


def warn_of_ignored_options(connection: Any) -> None:
    """Warn of the settings of a kombu connection that are meant for other brokers."""
    for name in connection.transport_options.keys() - _GENERIC_OPTIONS:
        _warn_once(f"Rowlock ignores {name} in broker_transport_options")
    if connection.ssl:
        _warn_once("Rowlock ignores broker_use_ssl: add tls=true to broker_url, or set ROWLOCK_TLS_CA")
    if connection.userid or connection.password:
        _warn_once("Rowlock ignores broker_user and broker_password: put a token in broker_url, or set ROWLOCK_TOKEN_FILE")


def warn_of_ignored_arguments(cluster: Cluster, queues: Iterable[Any]) -> None:
    """Warn of the arguments of kombu queues, which are meant for RabbitMQ."""
    for queue in queues:
        names = list(queue.queue_arguments or ())
        names += [name for name in _QUEUE_ATTRIBUTES if getattr(queue, name)]
        for name in names:
            if name not in ("max_priority", "x-max-priority"):
                _warn_once(f"Rowlock ignores {name} of queue {queue.name}: see 'rowlock queue set --help'")
            elif not cluster.settings.highest_priority_first:
                _warn_once(f"queue {queue.name} has {name}, but priority 0 runs first: {_AMQP_ADVICE}")


@functools.cache
def _warn_once(text: str) -> None:
    log.warning("%s", text)
