"""Protects the Django transaction of a view or test from the tasks that run inside it.

Without a worker, a handler shares its caller's connections. If it closed one, as
`close_old_connections` does in any transaction, the caller's work would silently roll back.
"""

from __future__ import annotations

import functools
from typing import Any
from weakref import WeakKeyDictionary

from rowlock._control import Control, control
from rowlock.running import current


@functools.cache
def protect() -> None:
    """Make a handler without a worker unable to close a connection in a transaction that it has not begun.

    This wraps the class, because the connections of an async caller are in another thread.
    """
    from django.db.backends.base.base import BaseDatabaseWrapper

    django_close = BaseDatabaseWrapper.close
    django_set_autocommit = BaseDatabaseWrapper.set_autocommit
    begun_by: WeakKeyDictionary[Any, Control | None] = WeakKeyDictionary()

    @functools.wraps(django_set_autocommit)
    def set_autocommit(connection: Any, *args: Any, **kwargs: Any) -> None:
        django_set_autocommit(connection, *args, **kwargs)  # every transaction begins with it
        begun_by[connection] = _attempt_without_worker()

    @functools.wraps(django_close)
    def close(connection: Any) -> None:
        attempt = _attempt_without_worker()
        if attempt is None or connection.autocommit or begun_by.get(connection) is attempt:
            django_close(connection)

    BaseDatabaseWrapper.set_autocommit = set_autocommit
    BaseDatabaseWrapper.close = close


def _attempt_without_worker() -> Control | None:
    running = current.get()
    if running is None:
        return None
    attempt = control(running)
    return attempt if attempt.steps.store and attempt.steps.store.simulated else None
