"""What the lower layers know of a `Client`."""

from __future__ import annotations

import uuid
from base64 import b64decode
from collections.abc import Iterator, Sequence
from typing import Any, Protocol
from urllib.parse import quote

from rowlock import _plan, errors
from rowlock._http import Caller, Message, Query, Transport
from rowlock._patchable import Patchable
from rowlock._values.stored import Encoded
from rowlock.keyring import Codec
from rowlock.options import NewTask

OMITTED: Any = ...
"""The default of an argument for which a missing value would widen the call."""


class Api(Protocol):
    """The part of `Client` that makes calls."""

    codec: Codec
    eager: bool
    _caller: Caller

    def call(self, method: str, path: str, body: Any = None, *, query: Query | None = None, **more: Any) -> Any: ...

    def pages(self, path: str, name: str, query: Query | None = None) -> Iterator[Message]: ...

    async def _arun(self, plan: _plan.Plan[_plan.T]) -> _plan.T: ...

    def _enqueue_prepared(self, prepared: Sequence[tuple[NewTask, Message]], request_id: str | None) -> _plan.Plan[Any]: ...


def enqueue_prepared(client: Api, prepared: Sequence[tuple[NewTask, Message]], request_id: str | None) -> Any:
    """Enqueue tasks that are already encoded, and return their receipts."""
    return _plan.run(client._caller, client._enqueue_prepared(prepared, request_id))  # noqa: SLF001


def transport_of(client: Api) -> Transport | None:
    """Return the connection of a client to its servers, or None if it has a custom caller."""
    return caller if isinstance(caller := client._caller, Transport) else None  # noqa: SLF001


class Resource(Patchable):
    """The operations on one collection of the API, such as /v1/queues."""

    _collection: str

    def __init__(self, client: Api) -> None:
        self._client = client

    def _path(self, name: str) -> str:
        return f"/v1/{self._collection}/{quote(name, safe='')}"

    def _run(self, plan: _plan.Plan[_plan.T]) -> _plan.T:
        return _plan.run(self._client._caller, plan)  # noqa: SLF001

    async def _arun(self, plan: _plan.Plan[_plan.T]) -> _plan.T:
        return await self._client._arun(plan)  # noqa: SLF001

    def _get(self, name: str, query: Query | None = None) -> Any:
        return self._client.call("GET", self._path(name), query=query)

    def _post(self, name: str, verb: str, **fields: Any) -> Any:
        request = self._action(name, verb, **fields)
        return self._client.call(request.method, request.path, request.body)

    def _action(self, name: str, verb: str, **fields: Any) -> _plan.Request:
        if not name:
            raise errors.InvalidError(f"{verb} needs an ID or name, not {name!r}")
        return _plan.Request("POST", f"{self._path(name)}:{verb}", fields | {"request_id": uuid.uuid4().hex})

    def _list(self, query: Query | None = None) -> Iterator[Message]:
        return self._client.pages(f"/v1/{self._collection}", self._collection, query)


def condition(etag: str) -> Message:
    """Return the field that makes a write conditional, unless the argument was omitted. A missing value never disables it."""
    if etag is OMITTED:
        return {}
    if not isinstance(etag, str) or not etag:
        raise errors.InvalidError(
            f'etag must be "none" or the etag that get returns, not {etag!r}: '
            "get returns one from feature level 15, and for a schedule only with the reader role"
        )
    return {"etag": etag}


def owner_of(message: Message) -> Message:
    """Return the field `owner` of the record for a queue or schedule."""
    return {"owner": (message.get("declared") or {}).get("owner")}


def stored_result(task: Message) -> Encoded:
    """Return a task's result and its types as they are stored, or raise `DeniedError` if the servers have withheld it."""
    if task.get("redacted"):
        text = f"reading the result of task {task['id']} requires the reader role on queue {task['queue']!r}"
        raise errors.DeniedError(text, status="PERMISSION_DENIED")
    return Encoded(b64decode(task.get("result") or ""), b64decode(task.get("result_types") or ""))
