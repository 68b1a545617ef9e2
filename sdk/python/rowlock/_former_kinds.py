"""The former kinds of a new task: its function's aliases.

The servers count a task of such a kind as of the same kind, when they check a unique key or a request ID. A cluster below
`_level.FORMER_KINDS` would refuse the field, so the transport leaves it out there.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

FIELD = "former_kinds"
MAX_KINDS = 32  # the servers' limit

_IN_JSON = f'"{FIELD}":'.encode()


class _Added(list[str]):
    """The value of a field that the SDK has added. The same name in a label, or in a call that a program makes itself, stays."""


def field(aliases: Sequence[str]) -> dict[str, list[str]]:
    """Return the field for a new task of the API, if it has aliases."""
    return {FIELD: _Added(aliases[:MAX_KINDS])} if aliases else {}


def may_be_in(body: bytes) -> bool:
    """Report whether an encoded request may have the field. Searching it costs far less than walking the message."""
    return _IN_JSON in body


def left_out_of(message: Any) -> Any:
    """Return a copy of a request without the fields that `field` has added, wherever its tasks are."""
    if isinstance(message, dict):
        return {name: left_out_of(value) for name, value in message.items() if not isinstance(value, _Added)}
    if isinstance(message, list):
        return [left_out_of(item) for item in message]
    return message
