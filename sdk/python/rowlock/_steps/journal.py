"""The journal as one attempt sees it: its entries, the names in use, failed steps and the decision to suspend.

Operations are written once, as generators that `Journal.run` and `Journal.arun` drive. They yield a future to wait for, or a
number of seconds to pause. A future's result may be an exception, which the driver raises in the generator.
"""

from __future__ import annotations

import asyncio
import builtins
import re
import threading
import time
from base64 import b64decode, b64encode
from collections.abc import Callable, Generator, Iterator, Sequence
from concurrent.futures import Future
from contextlib import closing, contextmanager, suppress
from contextvars import ContextVar
from functools import partial
from typing import Any, TypeVar, cast

from rowlock import _trace, errors
from rowlock._exchange import Message
from rowlock._steps import failures, retries
from rowlock._steps.store import Store, Write
from rowlock._values import stored
from rowlock.keyring import UnreadableError
from rowlock.running import RunningTask, _current

T = TypeVar("T")
Operation = Generator["Future[Any] | float", Any, T]
Key = tuple[str, str]
"""The kind and name of an entry."""

MAX_NAME = 256
QUIET = 0.05  # seconds without an operation after which a handler with concurrent branches suspends
LOOP_TURNS = 8  # in which the asyncio tasks that a handler has just created reach their first operation

_LEASE_KEPT = ("", "shutdown", "superseded")  # causes of a stop after which writes still succeed
_RESULTS = (errors.SignalTimeout, errors.ChildFailed, failures.FinalFailure)  # errors that every replay raises too
_CHILD_REFUSALS = (errors.QueueFullError, errors.DrainingError, errors.NoMemoryError, errors.NoSpaceError, errors.BatchClosedError)
_has_control = re.compile(r"[\x00-\x1f\x7f-\x9f\ud800-\udfff]").search
_in_step: ContextVar[tuple[Journal, str] | None] = ContextVar("rowlock_step", default=None)
_creation_lock = threading.Lock()


def current() -> Journal:
    """Return the journal of the calling handler, creating it on first use."""
    running = _current.get()
    if running is None:
        raise LookupError(
            "no task is running here: steps need a worker or rowlock.testing, and a new thread needs contextvars.copy_context()"
        )
    if running._journal is None:
        with _creation_lock:
            if running._store is None:
                raise errors.Stopped(running.stopped or "lease_lost")
            running._journal = running._journal or Journal(running, running._store, running._first_page or {})
    return running._journal


class Journal:
    """Safe for use by many threads and event loops."""

    def __init__(self, running: RunningTask, store: Store, first_page: Message) -> None:
        self.running, self.store = running, store
        self.suspension: Message | None = None
        """Once it is set, it is the outcome of the attempt."""
        self.broken: Exception | None = None
        """Once it is set, no operation starts, and the attempt ends with it."""
        self._lock = threading.RLock()
        self._page: Message | None = first_page  # until all pages are loaded
        self._loading: Future[Any] | None = None
        self._entries: dict[Key, Message] = {}
        self._claimed: set[Key] = set()
        self._unrecorded: dict[str, Message] = {}  # writes for step errors that may still escape the handler
        self._raised: dict[str, list[BaseException]] = {}  # by step
        self._requests: set[Future[Any]] = set()  # in flight
        self._active = 0  # operations, without those that wait for entries
        self._changes = 0  # of `_active`
        self._idle: Future[Any] | None = None
        self._waits: dict[object, tuple[list[int], bool]] = {}
        self._concurrent = self._closed = False

    # Drivers

    def run(self, operation: Operation[T]) -> T:
        """Perform an operation, blocking."""
        self._concurrent |= threading.get_ident() != self.running._branch
        with closing(operation):
            result = None
            while True:
                try:
                    wait = operation.throw(result) if isinstance(result, Exception) else operation.send(result)
                except StopIteration as end:
                    return cast("T", end.value)
                result = None
                if isinstance(wait, Future):
                    result = wait.result()
                elif wait:
                    time.sleep(wait)

    async def arun(self, operation: Operation[T]) -> T:
        """Perform an operation in asyncio. Cancellation does not withdraw its writes."""
        self._concurrent |= asyncio.current_task() is not self.running._branch
        with closing(operation):
            result = None
            while True:
                try:
                    wait = operation.throw(result) if isinstance(result, Exception) else operation.send(result)
                except StopIteration as end:
                    return cast("T", end.value)
                result = None
                if isinstance(wait, Future):
                    result = wait.result() if wait.done() else await asyncio.wrap_future(wait)
                else:
                    for pause in (wait, *[0.0] * LOOP_TURNS):
                        await asyncio.sleep(pause)

    # Operations

    @contextmanager
    def operation(self, step: str = "", catchable: tuple[type[Exception], ...] = _RESULTS) -> Iterator[None]:
        """Delay the suspension and the outcome while an operation is in progress. Its first action must be `prepare`.

        The handler may recover from the errors of `step` and from those that are `catchable`. Any other error fails the attempt.
        """
        if (inside := _in_step.get()) and inside[0] is self:
            text = f"step {inside[1]!r} uses the journal, but steps cannot be nested: move the call out of it"
            raise self.fail(errors.Permanent(text))
        with self._lock:
            self._check_open()
            self._active += 1
            self._changes += 1
        try:
            yield
        except BaseException as e:
            if not isinstance(e, Exception):
                if self.running.stopped:  # an async handler is cancelled
                    self.fail(errors.Stopped(self.running.stopped))
            elif not isinstance(e, catchable) and not (
                isinstance(step, str) and any(e is own for own in self._raised.get(step, ()))
            ):
                self.fail(e)
            raise
        finally:
            with self._lock:
                self._active -= 1
                self._changes += 1
                if not self._active:
                    self._wake()

    def fail(self, error: Exception) -> Exception:
        """End the attempt with an error even if the handler catches it, and return the error.

        Otherwise, `except Exception` would mistake a shutdown or a problem with the journal for a failed step, and skip work.
        """
        with self._lock:
            if self.broken is None and self.suspension is None:
                self.broken = error
        return error

    def check(self) -> None:
        """Raise `Stopped`, which the handler cannot ignore, if it must stop."""
        if self.running.stopped:
            raise self.fail(errors.Stopped(self.running.stopped))

    def prepare(self, retried: str = "") -> Operation[None]:
        """Load the journal, and record the step errors that the handler has evidently handled."""
        with self._lock:
            if self._page is not None and not self._page.get("more"):
                self._load()
            if self._page is not None and (self._loading is None or self._loading.done()):
                self._loading = self._in_background(self._load)
            loading = self._loading if self._page is not None else None
        if loading is not None:
            yield loading
        if self._unrecorded:
            try:
                yield from self._record_failures(retried)
            except Exception as e:
                self.fail(e)
                raise

    def claim(self, kind: str, name: str) -> Message | None:
        """Take a name for this attempt, and return its entry if there is one."""
        if not isinstance(name, str) or _has_control(name) or not 0 < len(name.encode()) <= MAX_NAME:
            raise errors.Permanent(f"the {kind} name {name!r:.300} is not 1 to {MAX_NAME} bytes of text without control characters")
        with self._lock:
            if (kind, name) in self._claimed:
                raise errors.Permanent(f"the {kind} name {name!r} is used twice: in a loop, include the loop variable in the name")
            self._claimed.add((kind, name))
            return self._entries.get((kind, name))

    def release(self, kind: str, name: str) -> None:
        """Allow another use of a name whose operation failed."""
        with self._lock:
            self._claimed.discard((kind, name))

    def create(self, kind: str, names: Sequence[str], fields: Callable[[str], Message]) -> Operation[list[Message]]:
        """Return the entries with these names, and write those that do not exist. `fields` may use the codec."""
        with self.operation(catchable=_CHILD_REFUSALS if kind == "child" else ()):
            self.running.check()
            yield from self.prepare()
            entries: dict[str, Message | None] = {}
            try:
                for name in names:
                    entries[name] = self.claim(kind, name)
                # A signal that arrived early is written too, which records where the handler reached it.
                if missing := [n for n, e in entries.items() if e is None or (kind == "signal" and not e.get("position"))]:
                    writes = yield from self._with_codec(lambda: [{"kind": kind, "name": n, **fields(n)} for n in missing])
                    entries.update(zip(missing, (yield from self.write(writes)), strict=True))
            except BaseException:
                for name in entries:
                    self.release(kind, name)
                raise
            return cast("list[Message]", list(entries.values()))

    def write(self, writes: list[Message]) -> Operation[list[Message]]:
        """Return the entries of writes once they are durable."""
        lease = {"task_id": self.running.id, "token": str(self.running.token)}
        futures = [self._request() for _ in writes]
        self.store.write(
            [Write(lease | w, partial(_unresolved, f), partial(self._written, w, f)) for w, f in zip(writes, futures, strict=True)]
        )
        entries = []
        for future in futures:
            entries.append((yield future))
        return entries

    def forgettable(self, prefix: str, keep: Key) -> list[int]:
        """Return the numbers of the entries with a prefix. A signal that this attempt has not waited for would be lost."""
        with self._lock:
            return [
                entry["number"]
                for key, entry in self._entries.items()
                if key[1].startswith(prefix) and key != keep and (key[0] != "signal" or key in self._claimed)
            ]

    # Values

    def encode(self, kind: str, name: str, value: Any, hint: Any) -> bytes:
        """Return a value as it is stored, before encryption."""
        try:
            data = stored.encode(value, hint, self.running.kind, f"{kind} {name!r}")
        except (TypeError, ValueError, RuntimeError) as e:
            advice = " (state the type with a return annotation or into=)" if hint is Any else ""
            raise errors.Permanent(f"the value of {kind} {name!r} cannot be stored: {e}{advice}") from None
        if len(data) > stored.MAX_VALUE:
            raise errors.Permanent(
                f"the value of {kind} {name!r} has {len(data):,} bytes, but the limit is {stored.MAX_VALUE:,}: "
                "store it elsewhere and keep a reference"
            )
        return data

    def seal(self, kind: str, name: str, data: bytes) -> Operation[Message]:
        """Return the write that stores encoded data."""
        if data:
            data = yield from self._with_codec(partial(self.store.codec.encode, f"{kind}:{name}", data))
        return {"kind": kind, "name": name, "value": b64encode(data).decode()}

    def value(self, entry: Message, hint: Any) -> Operation[Any]:
        """Return the decoded value of an entry that is done."""
        return self.decode(entry, (yield from self.data(entry)), hint)

    def data(self, entry: Message) -> Operation[bytes]:
        """Return the value of an entry that is done, as `encode` returned it."""
        kind, name, text = entry["kind"], entry["name"], entry.get("value")
        subject = f"result:{entry['child_id']}" if kind == "child" else f"{kind}:{name}"
        if kind == "child" and entry.get("value_omitted"):
            read = partial(self.store.read, f"/v1/tasks/{entry['child_id']}", {}, self._holds_lease)
            text = (yield self._in_background(read))["task"].get("result")
        try:
            return (yield from self._with_codec(partial(self.store.decrypt, subject, b64decode(text)))) if text else b""
        except UnreadableError as e:
            raise errors.Snooze(self.running._wait_for_worker(e.lacking)) from e

    def decode(self, entry: Message, data: bytes, hint: Any) -> Any:
        """Convert the data of an entry to its type."""
        kind, name = entry["kind"], entry["name"]
        try:
            return stored.decode(data, hint, raw_bytes=kind in ("child", "signal"))
        except ValueError as e:
            raise errors.Permanent(f"the value of {kind} {name!r} does not match its type: {e}") from None

    def _with_codec(self, function: Callable[[], T]) -> Operation[T]:
        if self.store.codec_may_block and asyncio._get_running_loop() is not None:
            return cast("T", (yield self._in_background(function)))
        return function()

    # Steps

    def begin_step(self, name: str, policy: retries.Policy | None = None) -> Operation[Message | None]:
        """Claim a step, and return its entry unless it must run. Without a policy, a recorded failure is replayed once.

        If the step waits for a retry, the entry is that of its sleep.
        """
        self.running.check()
        yield from self.prepare(retried=name)
        with self._lock:
            entry = self.claim("step", name)
            self._unrecorded.pop(name, None)
            if policy and len(name.encode()) > (limit := MAX_NAME - len(retries.SUFFIX)):
                raise errors.Permanent(f"step {name!r} has retries, so its name is limited to {limit} bytes")
            if entry is None or entry["state"] == "done":
                return entry
            if policy:
                if (backoff := self._entries.get(("sleep", name + retries.SUFFIX))) is None:
                    raise failures.replay(name, entry.get("error", ""), final=True)
                return backoff if backoff["state"] == "pending" else None
            if name in self._raised:
                return None
            self.release("step", name)
            self._raised[name] = [error := failures.replay(name, entry.get("error", ""))]
        raise error

    @contextmanager
    def executing(self, name: str, policy: retries.Policy | None) -> Iterator[None]:
        """Surround the function of a step, and remember its error. With a policy, raise `AttemptError` instead."""
        started, token = time.monotonic(), _in_step.set((self, name))
        try:
            with _trace.step_span(self.running, name):
                yield
        except BaseException as e:
            failed = isinstance(e, Exception) and not isinstance(e, (errors.Stopped, errors.Snooze)) and not self.running.stopped
            if failed and policy and self.broken is None:
                raise retries.AttemptError(policy, cast("Exception", e), time.monotonic() - started) from None
            with self._lock:
                self.release("step", name)
                if failed and not policy and isinstance(e, Exception):
                    self._raised.setdefault(name, []).append(e)
                    self._unrecorded[name] = {"error": failures.summary(e), "seconds": time.monotonic() - started}
            raise
        finally:
            _in_step.reset(token)

    def fail_attempt(self, name: str, attempt: retries.AttemptError) -> Operation[Message]:
        """Record the failure of a step that has a policy. Return the sleep before its retry, or raise the final failure."""
        number = retries.failures_in(self._entries.get(("step", name), {}).get("error", "")) + 1
        write = {"kind": "step", "name": name, "error": failures.summary(attempt.error), "seconds": attempt.seconds}
        if (delay := attempt.policy.delay(number, attempt.error)) is None:
            yield from self.write([write | {"forget": self._failed([name]) + self._backoff(name)}])
            raise failures.replay(name, failures.summary(attempt.error), final=True) from attempt.error
        # The sleep comes first, because a failure without it is final.
        sleep = {"kind": "sleep", "name": name + retries.SUFFIX, "seconds": delay, "forget": self._backoff(name)}
        [backoff] = yield from self.write([sleep])
        error = failures.summary(attempt.error, retries.prefix(number))
        yield from self.write([write | {"error": error, "forget": self._failed([name])}])
        return backoff

    def _backoff(self, name: str) -> list[int]:
        return [entry["number"]] if (entry := self._entries.get(("sleep", name + retries.SUFFIX))) else []

    def end_step(self, name: str, data: bytes, hint: Any, **fields: Any) -> Operation[Any]:
        """Record a step's value, and return the value that a replay will return."""
        try:
            write = (yield from self.seal("step", name, data)) | fields
            entry = None
            while entry is None or entry["state"] == "failed":  # another branch may be recording the previous failure
                [entry] = yield from self.write([write | {"forget": self._failed([name]) + self._backoff(name)}])
        except BaseException:
            self.release("step", name)
            raise
        self._raised.pop(name, None)
        if entry["value"] == write["value"]:
            return stored.decode(data, hint)
        return (yield from self.value(entry, hint))

    def _failed(self, names: Sequence[str]) -> list[int]:
        entries = (self._entries.get(("step", name)) for name in names)
        return [entry["number"] for entry in entries if entry is not None and entry["state"] == "failed"]

    def _record_failures(self, retried: str = "") -> Operation[None]:
        with self._lock:
            writes = [
                {"kind": "step", "name": name, "forget": self._failed([name]), **self._unrecorded.pop(name)}
                for name in list(self._unrecorded)
                if name != retried
            ]
        if writes:
            yield from self.write(writes)

    # The end of the attempt

    def suspend(self, pending: Sequence[Message], first: bool) -> Operation[Any]:
        """Raise `Suspended` once the other branches of the handler can make no progress either."""
        me = object()
        with self._lock:
            self._waits[me] = ([entry["number"] for entry in pending], first)
        try:
            changes = -1
            while True:
                with self._lock:
                    self._check_open()
                    self.check()
                    if changes == self._changes and not self._active:
                        self.suspension = _combine(list(self._waits.values()))
                        raise errors.Suspended
                    changes = self._changes
                    wait = self._until_idle() if self._active else QUIET if self._concurrent else 0.0
                yield wait
        finally:
            with self._lock:
                del self._waits[me]

    def finish(self, error: BaseException | None) -> Operation[Message | None]:
        """Settle the journal after the handler has returned or raised. Return the suspension, if any, or raise `broken`."""
        with self._lock:
            self._closed = True
            idle = self._until_idle() if self._active and not self.running.stopped else None
        if idle is not None:
            yield idle
        with self._lock:
            requests = list(self._requests)
        for request in requests:
            with suppress(Exception):
                yield request
        # If these writes fail, the next attempt runs the step again or replays its failure once more. Both are safe.
        with suppress(Exception):
            if (error is None and self.broken is None) or self.suspension is not None:
                yield from self._record_failures()
            elif error is not None and (escaped := self._failed(self._escaped(error))):
                yield from self.write([{"forget": escaped}])
        cancelled = self.running.stopped and isinstance(error, asyncio.CancelledError)
        if self.broken is not None and self.broken is not error and not cancelled:
            raise self.broken
        return self.suspension

    def on_stop(self) -> None:
        """Wake the operations that cannot continue after the handler was told to stop."""
        with self._lock:
            self._wake()
            if not self._holds_lease():
                for future in list(self._requests):
                    self._resolve(future, errors.Stopped(self.running.stopped))

    def _escaped(self, error: BaseException) -> list[str]:
        """Return the steps whose errors are the handler's error, or caused it."""
        steps = {id(e): name for name, raised in list(self._raised.items()) for e in raised}
        seen: set[int] = set()
        queue: list[BaseException | None] = [error]
        while queue:
            if (e := queue.pop()) is not None and id(e) not in seen and not isinstance(e, failures.FinalFailure):
                seen.add(id(e))
                queue += [e.__cause__, *members(e)]
                # A journal operation that fails in an except block does not wrap the error that the block handles.
                if id(e) not in steps and not isinstance(e, _OWN_ERRORS):
                    queue.append(e.__context__)
        return [name for identity, name in steps.items() if identity in seen]

    def _check_open(self) -> None:
        if self.suspension is not None:
            raise errors.Suspended
        if self.broken is not None:
            raise self.broken
        if self._closed:
            raise errors.Stopped(self.running.stopped or "lease_lost")

    def _until_idle(self) -> Future[Any]:
        self._idle = self._idle or _future()
        return self._idle

    def _wake(self) -> None:
        idle, self._idle = self._idle, None
        if idle is not None:
            idle.set_result(None)

    # Requests

    def _holds_lease(self) -> bool:
        return self.running.stopped in _LEASE_KEPT

    def _request(self) -> Future[Any]:
        with self._lock:
            if not self._holds_lease():
                raise errors.Stopped(self.running.stopped)
            self._requests.add(future := _future())
        return future

    def _in_background(self, function: Callable[[], Any]) -> Future[Any]:
        future = self._request()
        self.store.submit(function, partial(self._resolve, future))
        return future

    def _resolve(self, future: Future[Any], result: Any) -> None:
        with self._lock:
            if future in self._requests:
                self._requests.remove(future)
                future.set_result(result)

    def _as_stop(self, e: Exception) -> Exception:
        """Stop the handler if an error shows that the lease is lost."""
        if not isinstance(e, errors.RowlockError) or e.reason not in ("stale_token", "not_found"):
            return e
        self.running._end("lease_lost")
        return errors.Stopped(self.running.stopped)

    def _load(self) -> None:
        page, after = self._page or {}, 0
        while True:
            for entry in page.get("entries") or ():
                self._entries[entry["kind"], entry["name"]] = entry
                after = entry["number"]
            if not page.get("more"):
                self._page = None
                return
            query = {"token": str(self.running.token), "after": str(after)}
            try:
                page = self.store.read(f"/v1/journals/{self.running.id}", query, self._holds_lease).get("journal") or {}
            except errors.RowlockError as e:
                raise self._as_stop(e) from None

    def _written(self, write: Message, future: Future[Any], result: Any) -> None:
        """Apply an acknowledged write, even if its caller was cancelled."""
        if isinstance(result, Exception):
            self._resolve(future, self._as_stop(result))
            return
        with self._lock:
            own = write.get("kind"), write.get("name")
            if forgotten := set(write.get("forget", ())):
                for key in [key for key, entry in self._entries.items() if entry["number"] in forgotten]:
                    del self._entries[key]
                    if key != own:
                        self._claimed.discard(key)
                        if key[0] == "step":
                            self._raised.pop(key[1], None)
            if entry := result.get("entry"):
                entry["value"] = (write.get("value") if entry.get("value_omitted") else entry.get("value")) or ""
                key = entry["kind"], entry["name"]
                known = int(self._entries.get(key, {}).get("revision", 0))
                if forgotten and known < write.get("revision", 0) == int(entry["revision"]):
                    self.running._restarted = True
                if key not in self._entries or self._entries[key]["number"] <= entry["number"]:
                    self._entries[key] = entry
            self._resolve(future, entry)


_OWN_ERRORS = (errors.SignalTimeout, errors.ChildFailed, errors.Stopped, errors.RowlockError, asyncio.CancelledError)


def members(e: BaseException) -> Sequence[BaseException]:
    """Return the exceptions in an exception group, which Python 3.10 does not have."""
    return getattr(e, "exceptions", ()) if isinstance(e, getattr(builtins, "BaseExceptionGroup", ())) else ()


def _future() -> Future[Any]:
    future: Future[Any] = Future()
    future.set_running_or_notify_cancel()  # so that a cancelled waiter cannot cancel it
    return future


def _unresolved(future: Future[Any]) -> bool:
    return not future.done()


def _combine(waits: list[tuple[list[int], bool]]) -> Message:
    """Return a suspension that ends no later than when one of the branches can continue."""
    if len(waits) == 1:
        return {"entries": waits[0][0], "first": waits[0][1]}
    # A branch that waits for all of its entries cannot continue before any one of them is ready.
    return {"entries": sorted({n for numbers, first in waits for n in (numbers if first else numbers[-1:])}), "first": True}
