"""Functions as tasks: `@task` makes a function enqueueable and keeps it callable."""

from __future__ import annotations

import copy
import functools
import inspect
from collections.abc import Callable, Coroutine, Sequence
from typing import TYPE_CHECKING, Any, Generic, ParamSpec, Protocol, TypeVar, cast, overload

from rowlock import _declaration, _kind_warnings, _kinds, _options, _switches, _trace
from rowlock._control import has_keys
from rowlock._origin import Origin
from rowlock._values.signature import Signature
from rowlock._values.stored import Encoded
from rowlock.client import Client, Receipt, default_client
from rowlock.errors import InvalidError
from rowlock.options import NewTask, OptionChanges, TaskOptions, merge
from rowlock.running import current

if TYPE_CHECKING:
    from typing_extensions import Unpack

defined: dict[str, Task[..., Any, Any]] = {}
"""All tasks by kind, for `rowlock.testing`. The last definition of a kind wins. Workers run an explicit list instead."""

_shared_kinds: set[str] = set()  # that several functions have

P = ParamSpec("P")
C = TypeVar("C")
R = TypeVar("R")

RetryOn = type[BaseException] | Sequence[type[BaseException]] | Callable[[BaseException], bool]
"""The exceptions that are retried: classes, or a function that decides."""

_UNCHANGED: Any = object()


class Task(Generic[P, C, R]):
    """A function that can be enqueued. Calling it directly runs it in the current process.

    The payload is a JSON object of the arguments by name. If the only parameter is a dataclass, a Pydantic model, a msgspec struct
    or a TypedDict, that object is the payload. `new` and `enqueue` raise `InvalidError` for a value that would change.
    """

    _decorator = "task"

    def __init__(
        self,
        fn: Callable[P, C],
        kind: str = "",
        options: TaskOptions | None = None,
        client: Client | None = None,
        *,
        retry_on: RetryOn | None = None,
        qualified: bool | None = None,
        aliases: str | Sequence[str] | None = None,
        supplied: str | Sequence[str] = (),
    ) -> None:
        # Another decorator may have given the function an attribute such as `enqueue`, which must not hide the method.
        vars(self).update({name: value for name, value in getattr(fn, "__dict__", {}).items() if not hasattr(type(self), name)})
        functools.update_wrapper(self, fn, updated=())

        if kind:
            qualified = False
        elif qualified is None:
            qualified = _switches.is_on("ROWLOCK_QUALIFIED_KINDS")
        self.fn = fn
        self.kind = kind or (_kinds.qualified(fn) if qualified else fn.__name__)
        self.aliases = _declaration.names(aliases)
        """Its former kinds. Workers run them with this function, and they count as its own for unique keys and request IDs."""
        self._declaration = _declaration.Declaration(
            client=client,
            retry_test=_declaration.retry_test(retry_on),
            plain_name=fn.__name__ if qualified and aliases is None else "",
        )
        self.default_options = merge({}, options or {})
        self.is_async = inspect.iscoroutinefunction(fn)
        self._request_id: str | None = None
        self._signature = Signature(fn, self.kind, _declaration.names(supplied))
        self._check_failure_handler(self.default_options.get("on_failure"))

    def _check_failure_handler(self, handler: object) -> None:
        if not (isinstance(handler, Task) and hasattr(handler, "queue")):  # only a FailureFunction has both
            return
        if absent := handler._signature.never_sent_by(self._signature):  # noqa: SLF001
            raise InvalidError(
                f"the failure handler {handler.kind} requires {', '.join(absent)}, which task {self.kind} does not send: "
                "use the names of the task's parameters, or add a default"
            )

    def __repr__(self) -> str:
        return f"<task {self.kind}>"

    if not TYPE_CHECKING:  # type checkers must keep reporting unknown attributes

        def __getattr__(self, name: str) -> Any:
            raise AttributeError(f"{type(self).__name__!r} object has no attribute {name!r}{_options.celery_advice(name)}")

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> C:
        """Run the function in the current process."""
        return self.fn(*args, **kwargs)

    def options(self, *, request_id: str | None = _UNCHANGED, **options: Unpack[OptionChanges]) -> Task[P, C, R]:
        """Return a copy with different options: `send_mail.options(delay=60).enqueue(to="ada@example.com")`.

        `request_id` is an idempotency key: another enqueue with the same ID within 24 hours returns the first receipt.
        """
        handler = options.get("on_failure")
        self._check_failure_handler(handler)
        _warn_if_shared(self.kind, handler)
        other: Task[P, C, R] = copy.copy(self)
        other.default_options = merge(self.default_options, options)
        if request_id is not _UNCHANGED:
            other._request_id = request_id
        return other

    def new(self, *args: P.args, **kwargs: P.kwargs) -> NewTask:
        """Capture the arguments for a schedule, a graph, a batch or `enqueue_many`."""
        options = self.default_options.copy()
        if "trace_context" not in options and (context := _trace.context()):
            options["trace_context"] = context
        payload, data = self._signature.encode(args, kwargs)
        origin = Origin(self.aliases, self._signature.for_receipts)
        return NewTask(self.kind, payload, options, data, request_id=self._request_id, _origin=origin)

    def enqueue(self, *args: P.args, **kwargs: P.kwargs) -> Receipt[R]:
        """Enqueue the task. When this returns, a majority of the servers have it on disk."""
        return self._own_client().enqueue(self.new(*args, **kwargs))

    async def aenqueue(self, *args: P.args, **kwargs: P.kwargs) -> Receipt[R]:
        """Like `enqueue`, for asyncio."""
        return await self._own_client().aenqueue(self.new(*args, **kwargs))

    def receipt(self, task_id: str) -> Receipt[R]:
        """Return a receipt for the ID of an earlier `enqueue`, with this function's result type. It sends no request."""
        return self._own_client().receipt(task_id, into=self._signature.for_receipts)

    def _own_client(self) -> Client:
        return self._declaration.client or default_client()

    @property
    def returns(self) -> Any:
        """The type of the result."""
        return self._signature.returns

    def arguments(self, payload: bytes) -> inspect.BoundArguments:
        """Decode a payload into the function's arguments."""
        return self._signature.decode(payload)

    def encode_result(self, value: Any) -> Encoded:
        """Encode the function's return value as JSON with its types, or raise TypeError or ValueError. Bytes stay as they are."""
        if isinstance(value, (bytes, bytearray)):
            return Encoded(bytes(value))
        return self._signature.encode_result(value, lambda: has_keys(current.get()))


def define(made: Task[..., Any, Any]) -> None:
    """Add a task to `defined`."""
    for name in (made.kind, *made.aliases):
        if name in defined:
            _kind_warnings.warn_of_collision(name, defined[name].fn, made.fn, _kind_warnings.collision_advice(made))
            if not _kinds.is_same_function(defined[name].fn, made.fn):
                _shared_kinds.add(name)
        defined[name] = made


def _warn_if_shared(kind: str, handler: object) -> None:
    """Warn of a call's failure handler that a worker cannot identify, because only its kind is sent."""
    name = getattr(handler, "kind", handler)
    if isinstance(name, str) and name in _shared_kinds:
        _kind_warnings.warn_of_shared_handler(kind, name)


class _Decorator(Protocol):
    @overload
    def __call__(self, fn: Callable[P, Coroutine[Any, Any, R]], /) -> Task[P, Coroutine[Any, Any, R], R]: ...
    @overload
    def __call__(self, fn: Callable[P, R], /) -> Task[P, R, R]: ...


class _SupplyingDecorator(Protocol):
    """Leaves the arguments unchecked, because a type cannot remove parameters by name."""

    @overload
    def __call__(self, fn: Callable[..., Coroutine[Any, Any, R]], /) -> Task[..., Coroutine[Any, Any, R], R]: ...
    @overload
    def __call__(self, fn: Callable[..., R], /) -> Task[..., R, R]: ...


@overload
def task(fn: Callable[P, Coroutine[Any, Any, R]], /) -> Task[P, Coroutine[Any, Any, R], R]: ...
@overload
def task(fn: Callable[P, R], /) -> Task[P, R, R]: ...
@overload
def task(
    *,
    kind: str = "",
    client: Client | None = None,
    retry_on: RetryOn | None = None,
    qualified: bool | None = None,
    aliases: str | Sequence[str] | None = None,
    **options: Unpack[OptionChanges],
) -> _Decorator: ...
@overload
def task(
    *,
    supplied: str | Sequence[str],
    kind: str = "",
    client: Client | None = None,
    retry_on: RetryOn | None = None,
    qualified: bool | None = None,
    aliases: str | Sequence[str] | None = None,
    **options: Unpack[OptionChanges],
) -> _SupplyingDecorator: ...


def task(
    fn: Any = None,
    /,
    *,
    kind: str = "",
    client: Client | None = None,
    retry_on: RetryOn | None = None,
    qualified: bool | None = None,
    aliases: str | Sequence[str] | None = None,
    supplied: str | Sequence[str] = (),
    **options: Any,
) -> Any:
    """Turn a sync or async function into a task: `@task` or `@task(queue="mail", max_attempts=5)`.

    - `kind` identifies the task to workers in any language, and defaults to the function's name.
    - `qualified` makes that default `module.function`. ROWLOCK_QUALIFIED_KINDS=1 sets it for all tasks.
    - `aliases` are former kinds, whose waiting tasks the function also runs. Their unique keys and request IDs still apply.
    - `retry_on` limits retries to these exceptions and `RetryAfter`. Any other makes the task a dead letter.
    - `supplied` names the parameters that a decorator below `@task` passes, such as a database session. They are not sent.

    See `TaskOptions` for the rest.
    """

    def make(fn: Any) -> Task[..., Any, Any]:
        made: Task[..., Any, Any] = Task(
            fn,
            kind,
            cast("TaskOptions", options),
            client,
            retry_on=retry_on,
            qualified=qualified,
            aliases=aliases,
            supplied=supplied,
        )
        define(made)
        return made

    return make if fn is None else make(fn)
