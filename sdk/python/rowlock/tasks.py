"""Functions as tasks: `@task` makes a function enqueueable and keeps it callable."""

from __future__ import annotations

import copy
import functools
import inspect
from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, Generic, ParamSpec, Protocol, TypeVar, cast, overload

from rowlock import _trace, _values
from rowlock.client import Client, Receipt, default_client
from rowlock.options import NewTask, TaskOptions, check

if TYPE_CHECKING:
    from typing_extensions import Unpack

defined: dict[str, Task[..., Any, Any]] = {}
"""All tasks by kind, for `rowlock.testing`. The last definition of a kind wins. Workers get an explicit list instead."""

P = ParamSpec("P")
C = TypeVar("C")
R = TypeVar("R")


class Task(Generic[P, C, R]):
    """A function that can be enqueued. Calling it directly runs it in the current process.

    The payload is a JSON object of the arguments by name. If the only parameter is a dataclass, a Pydantic model, a msgspec struct
    or a TypedDict, that object is the payload. `new` and `enqueue` raise `InvalidError` for a value that would lose data.
    """

    def __init__(
        self, fn: Callable[P, C], kind: str = "", options: TaskOptions | None = None, client: Client | None = None
    ) -> None:
        self.fn = fn
        self.kind = kind or fn.__name__
        self.default_options: TaskOptions = options or {}
        self.is_async = inspect.iscoroutinefunction(fn)
        self._client = client
        self._request_id: str | None = None
        check(self.default_options)
        functools.update_wrapper(self, fn)
        self._signature = _values.Signature(fn, self.kind)

    def __repr__(self) -> str:
        return f"<task {self.kind}>"

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> C:
        """Run the function in the current process."""
        return self.fn(*args, **kwargs)

    def options(self, *, request_id: str | None = None, **options: Unpack[TaskOptions]) -> Task[P, C, R]:
        """Return a copy with different options: `send_mail.options(delay=60).enqueue(to="ada@example.com")`.

        `request_id` is an idempotency key: another enqueue with the same ID within 24 hours returns the first receipt.
        """
        check(options)
        other = copy.copy(self)
        other.default_options = cast("TaskOptions", {**self.default_options, **options})
        other._request_id = request_id
        return other

    def new(self, *args: P.args, **kwargs: P.kwargs) -> NewTask:
        """Capture the arguments for a schedule, a graph, a batch or `enqueue_many`."""
        options = self.default_options
        if "trace_context" not in options and (context := _trace.context()):
            options = cast("TaskOptions", {**options, "trace_context": context})
        payload, data = self._signature.encode(args, kwargs)
        return NewTask(self.kind, payload, options, data)

    def enqueue(self, *args: P.args, **kwargs: P.kwargs) -> Receipt[R]:
        """Enqueue the task. When this returns, a majority of the servers have it on disk."""
        client = self._client or default_client()
        receipt = client.enqueue(self.new(*args, **kwargs), request_id=self._request_id)
        return Receipt(receipt.id, receipt.existing, None, client, self._signature.receipt_hint)

    async def aenqueue(self, *args: P.args, **kwargs: P.kwargs) -> Receipt[R]:
        """Like `enqueue`, for asyncio."""
        client = self._client or default_client()
        receipt = await client.aenqueue(self.new(*args, **kwargs), request_id=self._request_id)
        return Receipt(receipt.id, receipt.existing, None, client, self._signature.receipt_hint)

    @property
    def returns(self) -> Any:
        """The type of the result."""
        return self._signature.returns

    def arguments(self, payload: bytes) -> inspect.BoundArguments:
        """Decode a payload into the function's arguments."""
        return self._signature.decode(payload)

    def encode_result(self, value: Any) -> bytes:
        """Encode the function's return value as JSON, or raise TypeError or ValueError."""
        return self._signature.encode_result(value)


class _Decorator(Protocol):
    @overload
    def __call__(self, fn: Callable[P, Coroutine[Any, Any, R]], /) -> Task[P, Coroutine[Any, Any, R], R]: ...
    @overload
    def __call__(self, fn: Callable[P, R], /) -> Task[P, R, R]: ...


@overload
def task(fn: Callable[P, Coroutine[Any, Any, R]], /) -> Task[P, Coroutine[Any, Any, R], R]: ...
@overload
def task(fn: Callable[P, R], /) -> Task[P, R, R]: ...
@overload
def task(*, kind: str = "", client: Client | None = None, **options: Unpack[TaskOptions]) -> _Decorator: ...


def task(fn: Any = None, /, *, kind: str = "", client: Client | None = None, **options: Any) -> Any:
    """Turn a sync or async function into a task: `@task` or `@task(queue="mail", max_attempts=5)`.

    `kind` identifies the task to workers in any language and defaults to the function's name. See `TaskOptions` for the rest.
    """

    def make(fn: Any) -> Task[..., Any, Any]:
        made: Task[..., Any, Any] = Task(fn, kind, cast("TaskOptions", options), client)
        defined[made.kind] = made
        return made

    return make if fn is None else make(fn)
