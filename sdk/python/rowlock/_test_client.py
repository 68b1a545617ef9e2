"""The default client of test blocks: `testserver.Server` and `testing.memory`.

A module may keep the result of `default_client()` for all later tests. So a block redirects that object instead of replacing it.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from rowlock.client import Client, use_client
from rowlock.errors import RowlockError

_lasting = Client.__new__(Client)  # the default client of every block that finds none; it has no attributes until then
_blocks: list[None] = []  # one element for each open block


def in_block() -> bool:
    """Report whether a block has already redirected the clients."""
    return bool(_blocks)


@contextmanager
def block(usual_environment: ExitStack) -> Iterator[list[Client]]:
    """Yield the clients that a block must redirect, starting with its default client.

    The caller closes `usual_environment` once it has restored the clients and the environment variables.
    """
    before = use_client(None)
    _blocks.append(None)
    try:
        default = before if isinstance(before, Client) else _lasting
        if default is not before:
            vars(default).clear()  # an earlier test may have replaced methods
            usual_environment.callback(_follow_environment, default)
        use_client(default)
        yield [default, _lasting] if default is not _lasting and vars(_lasting) else [default]
    finally:
        _blocks.pop()
        use_client(before)


def _follow_environment(client: Client) -> None:
    """Configure a client as if it had been created outside the block."""
    with suppress(RowlockError, OSError):  # the usual settings may name files that only production has
        Client.__init__(client)
