"""The clients of test blocks: `testserver.Server` and `testing.memory`.

A module may keep the result of `default_client()` for all later tests. So a block redirects that object instead of replacing it:
it calls `Client.__init__` again, and restores the attributes at its end.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Any

from rowlock import _patchable
from rowlock._api import Resource
from rowlock.client import Client, clients, use_client
from rowlock.errors import RowlockError

_fallback = Client.__new__(Client)  # the default client of every block that finds none; that block configures it


def in_block() -> bool:
    """Report whether a block has already redirected the clients."""
    return clients.open_blocks > 0


def is_configured(client: Client) -> bool:
    """Report whether `Client.__init__` has run on a client."""
    return bool(vars(client))


@contextmanager
def block(usual_environment: ExitStack) -> Iterator[list[Client]]:
    """Yield the clients that a block must redirect: its default client, and then those that the environment has configured.

    The caller closes `usual_environment` once it has restored the clients and the environment variables.
    """
    installed = use_client(None)
    if isinstance(installed, Client):
        default = installed
    else:
        default = _fallback
        vars(default).clear()
        usual_environment.callback(_follow_environment, default)

    others = [client for client in list(clients.from_environment.values()) if client is not default and is_configured(client)]

    use_client(default)
    clients.open_blocks += 1
    try:
        yield [default, *others]
    finally:
        clients.open_blocks -= 1
        use_client(installed)


@contextmanager
def adopting(adopt: Callable[[Client], None]) -> Iterator[None]:
    """Pass each new client that the environment configures to a function, and not to that of an outer block."""
    clients.adopters.append(adopt)
    try:
        yield
    finally:
        clients.adopters.remove(adopt)


@contextmanager
def redirecting(client: Client, **settings: Any) -> Iterator[None]:
    """Give a client other settings. At the end, restore its own, and end the patches that it has got since the start."""
    _patchable.take_late_undos(client)  # those that remain were plain assignments
    before = dict(vars(client))
    unpatched = {}
    try:
        Client.__init__(client, **settings)
        with _keeping_resources(client, before):
            unpatched = dict(vars(client))
            yield
    finally:
        attributes = vars(client)
        saved = {name: value for name, value in unpatched.items() if attributes.get(name, value) is not value}
        with _patchable.resetting(client, saved):
            _restore(client, before)


@contextmanager
def _keeping_resources(client: Client, before: dict[str, Any]) -> Iterator[None]:
    """Give a client back its earlier `queues` and the like, which may be mocked. At the end, remove their newer patches."""
    with ExitStack() as undo:
        for name, earlier in before.items():
            if isinstance(vars(client)[name], Resource):
                vars(client)[name] = earlier
            if issubclass(type(earlier), Resource):  # isinstance would accept a mock
                undo.callback(_restore, earlier, dict(vars(earlier)))
        yield


def _restore(target: Client | Resource, before: dict[str, Any]) -> None:
    """Restore an object's attributes, and remove its newer patches."""
    attributes = vars(target)
    for name in _patches(target).keys() - before.keys():
        del attributes[name]
    for name in attributes.keys() & before.keys():  # an earlier patch that was undone stays undone
        attributes[name] = before[name]


@contextmanager
def sharing(own: Client, default: Client) -> Iterator[None]:
    """Give `own` the attributes of `default`, so that a codec or a mock on either applies to both.

    At the end, `own` returns to its own caller. It keeps the codec and the mocks, with which the test may still inspect it.
    """
    before = vars(own)
    own.__dict__ = vars(default)
    try:
        yield
    finally:
        own.__dict__ = before | _patches(own) | {"codec": own.codec}


def _patches(target: Client | Resource) -> dict[str, Any]:
    """Return the attributes that hide a method of the object's class."""
    return {name: value for name, value in vars(target).items() if callable(getattr(type(target), name, None))}


def _follow_environment(client: Client) -> None:
    """Configure a client as if it had been created outside the block."""
    # The usual settings may name files that only production has.
    with _patchable.resetting(client, saved={}), suppress(RowlockError, OSError):
        Client.__init__(client)
