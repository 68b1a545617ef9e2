"""Requests that carry a handler's lease, which older servers refuse."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from rowlock._http import Message
from rowlock.errors import InvalidError


def detached(body: Message, error: InvalidError) -> Message:
    """Return a request without its leases if an older server has rejected that field. Otherwise, raise the error."""
    plain = _without_lease(body)
    if "added_by" not in str(error) or plain == body:
        raise error
    return plain


def _without_lease(message: Message) -> Message:
    return {k: list(map(_without_lease, v)) if k == "tasks" else v for k, v in message.items() if k != "added_by"}


def post(call: Callable[[str, str, Message], Any], path: str, body: Message) -> Any:
    """Send a request that may have leases to a server of any version."""
    try:
        return call("POST", path, body)
    except InvalidError as e:
        body = detached(body, e)
    return call("POST", path, body)
