"""Durable steps: a handler records its progress in its task's journal, and waits without occupying a worker.

    @task
    def refund(order: int) -> None:
        steps.run("ask", ask_manager, order)
        if steps.wait("approval", timeout="3d")["approved"]:
            steps.run("pay", pay, order, steps.idempotency_key("pay"))

Every attempt starts at the top of the handler and finds recorded work by name. A call that has to wait raises `Suspended`, and
the handler runs again when it can continue. Async handlers use `arun`, `asleep`, `await_signal` and so on.
"""

from __future__ import annotations

import asyncio
import contextvars
import json
import math
from base64 import b64decode
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime, timezone
from functools import partial
from typing import TYPE_CHECKING, Any, Generic, ParamSpec, TypeVar, cast, overload

from rowlock import _django, _hooks, errors, records, tasks
from rowlock._control import control, step_stream
from rowlock._http import Message
from rowlock._steps import candidates, execution, patches, races
from rowlock._steps.checkpoints import CatchUp, HeldSave, Saves
from rowlock._steps.drivers import Operation
from rowlock._steps.drivers import arun as _arun
from rowlock._steps.drivers import run as _run
from rowlock._steps.journal import RESULTS, Journal, current_journal
from rowlock._steps.replay import NEVER, stamp
from rowlock._values import stored
from rowlock.errors import ChildFailed, Duration, SignalTimeout, StepFailed, StepTimeout, Suspended, TaskCancelled
from rowlock.options import BackoffPolicy, NewTask
from rowlock.running import current_task
from rowlock.tasks import Task

if TYPE_CHECKING:
    from typing_extensions import TypeVarTuple, Unpack

    Args = TypeVarTuple("Args")

__all__ = [
    "Child", "ChildFailed", "Cursor", "Handle", "SignalTimeout", "StepFailed", "StepTimeout", "Suspended", "TaskCancelled",
    "aall", "acandidate", "acheckpoint", "afirst", "all", "anow", "apatched", "areceive", "arun", "asignal", "asleep",
    "asleep_until", "aspawn", "aspawn_many", "astep", "atimer", "atimer_until", "await_signal", "candidate", "checkpoint", "first",
    "idempotency_key", "now", "patched", "receive", "run", "shield", "signal", "sleep", "sleep_until", "spawn", "spawn_many",
    "step", "stream", "timer", "timer_until", "wait",
]  # fmt: skip

P = ParamSpec("P")
T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)
# If this matched coroutines too, mypy would find the overloads of `arun` ambiguous and infer Any.
Plain = TypeVar("Plain", bound="str | float | Collection[Any] | None")
H = TypeVar("H", bound="Handle[Any]")
_Backoff = BackoffPolicy | Sequence[Duration]

_SHORTEST_TIMEOUT = 0.001  # to the server, 0 means no timeout


def _blocking(journal: Journal | None = None) -> Journal:
    """Return the journal for a blocking call."""
    if asyncio._get_running_loop() is not None:
        raise errors.Permanent("this call would block the event loop: use its async form, such as arun, asleep or await_signal")
    return journal or current_journal()


# Steps


def run(
    name: str, fn: Callable[..., T], /, *args: Any, into: Any = None, max_attempts: int | None = None,
    backoff: _Backoff | None = None, timeout: Duration | None = None, final: execution.Final = (), **kwargs: Any,
) -> T:  # fmt: skip
    """Return the recorded value of a step, or call `fn(*args, **kwargs)` and return its value once that is durable.

    The value's type is `into`, or else the return annotation of `fn`. Without either, as for a lambda, it must be a JSON value.
    A step runs at least once: it runs again if the worker dies before the value is recorded.

    A failed step is retried with `max_attempts` and `backoff`, which default to those of the task. The call raises `StepFailed`
    when the attempts are used up, when the error is `Permanent`, or when the error or one of its causes has a type in `final`.

    After `timeout`, an attempt fails with `StepTimeout`. A function with a timeout runs in its own thread, which is abandoned.
    """
    return cast("T", _step(name, partial(fn, *args, **kwargs), into, max_attempts, backoff, timeout, final or ()))


@overload
async def arun(
    name: str, fn: Callable[..., Awaitable[T]], /, *args: Any, into: Any = None, max_attempts: int | None = None,
    backoff: _Backoff | None = None, timeout: Duration | None = None, final: execution.Final = (), **kwargs: Any,
) -> T: ...  # fmt: skip
@overload
async def arun(
    name: str, fn: Callable[..., Plain], /, *args: Any, into: Any = None, max_attempts: int | None = None,
    backoff: _Backoff | None = None, timeout: Duration | None = None, final: execution.Final = (), **kwargs: Any,
) -> Plain: ...  # fmt: skip
async def arun(
    name: str, fn: Callable[..., Any], /, *args: Any, into: Any = None, max_attempts: int | None = None,
    backoff: _Backoff | None = None, timeout: Duration | None = None, final: execution.Final = (), **kwargs: Any,
) -> Any:  # fmt: skip
    """Like `run`, for asyncio. A function that is not async runs on the event loop. A timeout cancels an async function."""
    return await _astep(name, partial(fn, *args, **kwargs), into, max_attempts, backoff, timeout, final or ())


def _step(name: str, call: partial[Any], into: Any, *options: Any) -> Any:
    journal, hint = _blocking(), stored.return_type(call.func) if into is None else into
    if entry := journal.replayed("step", name):
        return _run(journal.value(entry, hint))
    return execution.Step(journal, name, hint, *options).run(call)


async def _astep(name: str, call: partial[Any], into: Any, *options: Any) -> Any:
    journal, hint = current_journal(), stored.return_type(call.func) if into is None else into
    if not journal.store.codec_may_block and (entry := journal.replayed("step", name)):
        return _run(journal.value(entry, hint))
    return await execution.Step(journal, name, hint, *options).arun(call)


def step(
    name: str, fn: Callable[[Unpack[Args]], T], /, *args: Unpack[Args],
    into: Any = None, max_attempts: int | None = None, backoff: _Backoff | None = None, timeout: Duration | None = None,
) -> T:  # fmt: skip
    """Run a step whose handler gets every error, unless it has `max_attempts`. Deprecated: use `run`."""
    return cast("T", _step(name, partial(fn, *args), into, max_attempts, backoff, timeout, None))


@overload
async def astep(
    name: str, fn: Callable[[Unpack[Args]], Awaitable[T]], /, *args: Unpack[Args],
    into: Any = None, max_attempts: int | None = None, backoff: _Backoff | None = None, timeout: Duration | None = None,
) -> T: ...  # fmt: skip
@overload
async def astep(
    name: str, fn: Callable[[Unpack[Args]], Plain], /, *args: Unpack[Args],
    into: Any = None, max_attempts: int | None = None, backoff: _Backoff | None = None, timeout: Duration | None = None,
) -> Plain: ...  # fmt: skip
async def astep(
    name: str, fn: Callable[[Unpack[Args]], Any], /, *args: Unpack[Args],
    into: Any = None, max_attempts: int | None = None, backoff: _Backoff | None = None, timeout: Duration | None = None,
) -> Any:  # fmt: skip
    """Like `step`, for asyncio. Deprecated: use `arun`."""
    return await _astep(name, partial(fn, *args), into, max_attempts, backoff, timeout, None)


@contextmanager
def shield() -> Iterator[None]:
    """Deliver no graceful cancellation to the task until the block ends, so that a cleanup runs whole."""
    journal = current_journal()
    with journal.lock:
        journal.shields += 1
    try:
        yield
    finally:
        with journal.lock:
            journal.shields -= 1
            for waiting in () if journal.shields else journal.waits.all:
                waiting.in_shield = False
            journal.request_cancellation(journal.cancel_requested)


def idempotency_key(name: str) -> str:
    """Return a key that is the same in every run of a step, so that another system can ignore a repeated request.

    A name that a checkpoint has forgotten gets a new key. To keep the key of a renamed step, pass its old name.
    """
    state = control(running := current_task())
    return f"{running.id}/{name}" if state.store is None and state.journal is None else current_journal().key(name)


def stream(text: str | None) -> None:
    """In a step's function, append text to the preview that `Client.stream` reads. The step's result replaces it.

    It never blocks, so async functions call it too. It does nothing for None, or outside a step's function. A thread that the
    function starts needs a copy of its context, which `asyncio.to_thread` and `contextvars.copy_context().run` provide.
    """
    if text is not None and not isinstance(text, str):
        raise TypeError(f"stream takes a str, not {type(text).__name__}")
    if text and (current := step_stream.get()):
        current.write(text)


def patched(name: str) -> bool:
    """Report whether the task takes the new path of a changed handler: `if steps.patched("fraud-check"): ...`.

    It is False if an earlier attempt has passed this point, which shows in entries that this replay has not reached yet. The answer
    is recorded. Call it before concurrent branches start, because the entries of another branch make it False too.
    """
    return _run(patches.patched(_blocking(), name))


async def apatched(name: str) -> bool:
    """Like `patched`, for asyncio."""
    return await _arun(patches.patched(current_journal(), name))


def now(name: str = "now") -> datetime:
    """Return the time at which the task first got here, in UTC and whole milliseconds, on the clock that sleeps use.

    It is a step, so in a loop, include the loop variable in the name.
    """
    run(name, lambda: None)
    return _time_of(name)


async def anow(name: str = "now") -> datetime:
    """Like `now`, for asyncio."""
    await arun(name, lambda: None)
    return _time_of(name)


def _time_of(step: str) -> datetime:
    at = records.read_time(current_journal().entries["step", step]["finished_at"])
    return at.replace(microsecond=at.microsecond // 1000 * 1000)


# Checkpoints


class Cursor(Generic[T]):
    """A value that a long loop overwrites, from `checkpoint`."""

    def __init__(self, journal: Journal, name: str, value: T, hint: Any, revision: int, data: bytes | None = None) -> None:
        self.name = name
        self._journal, self._hint, self._value = journal, hint, value
        self._sent = self._saved = revision
        self._data = data  # of the revision that was sent last
        self._saves = Saves()
        self._catch_up: CatchUp | None = None  # while saves may repeat those of earlier attempts
        if data is not None and (entry := journal.entries.get(("checkpoint", name))):
            self._catch_up = CatchUp(journal.replay, entry, data, self._saves)

    @property
    def value(self) -> T:
        """The last saved value, or the initial one."""
        if self._catch_up and self._catch_up.resume():
            self._catch_up = None
        return self._value

    @value.setter
    def value(self, value: T) -> None:
        self._value = value

    def save(self, value: T, *, forget: str | None = None) -> None:
        """Store a value, and return when it is durable. Then raise `Stopped` if the handler must stop.

        `forget` removes, in the same write, the entries whose names start with that prefix, so that the names can be used again.
        It keeps this checkpoint, and loses no signal or message that the handler has not read.

        A handler that does not read the recorded value repeats its saves in a replay. They stay in memory until the replay has
        caught up with the recorded value, suspends after the newest step or wait, or completes. The value thus does not go back.
        """
        journal = _blocking(self._journal)
        if _django.open_transactions():
            text = (
                f"checkpoint {self.name!r} is saved inside transaction.atomic, which may still roll back: save it after the block"
            )
            raise journal.fail(errors.Permanent(text))
        _run(self._save(value, forget))

    async def asave(self, value: T, *, forget: str | None = None) -> None:
        """Like `save`, for asyncio."""
        await _arun(self._save(value, forget))

    def _save(self, value: T, forget: str | None) -> Operation[None]:
        journal = self._journal
        with journal.operation():
            data = journal.encode("checkpoint", self.name, value, self._hint)
            yield from journal.prepare(f"checkpoint {self.name!r}")
            with journal.lock:
                number = self._saves.add(data)
            if not self._hold(data, number, forget):
                yield from journal.begin()
                yield from self._write(data, number, forget)
        journal.check()

    def _hold(self, data: bytes, number: int, forget: str | None) -> bool:
        """Keep a save in memory if it may repeat an earlier one, and report whether it does."""
        journal, catch_up = self._journal, self._catch_up
        with journal.lock:
            journal.held.pop(self.name, None)
            if catch_up is None or forget is not None or ("checkpoint", self.name) not in journal.entries:
                return False
            catch_up.save(data)
            if catch_up.is_done() and (catch_up.is_ahead or journal.began):
                return False
            if data != self._data:
                journal.held[self.name] = HeldSave(catch_up, partial(self._write, data, number, None))
        self._value = stored.decode(data, self._hint)
        return True

    def _write(self, data: bytes, number: int, forget: str | None) -> Operation[None]:
        journal = self._journal
        # An unchanged value keeps its revision, so that it is not progress. The server cannot compare encrypted values.
        revision = self._sent = self._sent + (data != self._data)
        self._data, self._catch_up = data, None
        yield from journal.failures.settle(new=True)
        value = yield from journal.seal("checkpoint", self.name, data)
        write = {"kind": "checkpoint", "name": self.name, "value": value, "revision": revision}
        if journal.has_level9:
            write["save_number"] = number
        if forget is not None:
            write |= journal.forgetting(forget, keep=("checkpoint", self.name))
        yield from journal.write([write])
        if revision >= self._saved:  # an unchanged value may replace a held one
            self._saved, self._value = revision, stored.decode(data, self._hint)


@overload
def checkpoint(name: str, initial: T) -> Cursor[T]: ...
@overload
def checkpoint(name: str, initial: T, *, into: type[T]) -> Cursor[T]: ...
@overload
def checkpoint(name: str, initial: object, *, into: object) -> Cursor[Any]: ...
def checkpoint(name: str, initial: Any, *, into: Any = None) -> Cursor[Any]:
    """Return a cursor with the last saved value, or with `initial`. Its type is `into`, or else the class of `initial`."""
    return _run(_checkpoint(_blocking(), name, initial, into))


@overload
async def acheckpoint(name: str, initial: T) -> Cursor[T]: ...
@overload
async def acheckpoint(name: str, initial: T, *, into: type[T]) -> Cursor[T]: ...
@overload
async def acheckpoint(name: str, initial: object, *, into: object) -> Cursor[Any]: ...
async def acheckpoint(name: str, initial: Any, *, into: Any = None) -> Cursor[Any]:
    """Like `checkpoint`, for asyncio."""
    return await _arun(_checkpoint(current_journal(), name, initial, into))


def _checkpoint(journal: Journal, name: str, initial: Any, into: Any) -> Operation[Cursor[Any]]:
    hint = stored.type_like(initial) if into is None else into
    with journal.operation():
        journal.running.check()
        yield from journal.prepare(f"checkpoint {name!r}")
        if (entry := journal.claim("checkpoint", name)) is None:
            return Cursor(journal, name, initial, hint, 0)
        data = yield from journal.data(entry)
        return Cursor(journal, name, journal.decode(entry, data, hint), hint, int(entry["revision"]), data)


# Handles


@dataclass
class _Slot:
    """The entry behind a handle."""

    journal: Journal
    entry: Message
    hint: Any
    step: candidates.Candidate | None = None  # if it is set, the entry is only a placeholder

    def value(self) -> Operation[Any]:
        """Return the result of an entry that has ended, or raise its failure."""
        if self.step:
            return self.step.result()
        entry = self.entry
        kind, name, state = entry["kind"], entry["name"], entry["state"]
        failure: Exception
        if state == "done":
            value = yield from self.journal.value(entry, self.hint)
            self.journal.given.add(entry["number"])
            return value
        if kind == "child":
            ident, error = entry.get("child_id", ""), entry.get("error") or f"the task is {state}"
            text = f"child {name!r}{f' (task {ident})' if ident else ''} failed: {error}"
            failure = ChildFailed(text, name=name, task_id=ident, error=error, cancelled=state == "cancelled")
        elif state == "timed_out":
            failure = SignalTimeout(f"the signal {name!r} did not arrive in time", name=name)
        else:
            raise errors.Permanent(f"the {kind} {name!r} was cancelled by first(): pass keep=True to wait for it later")
        self.journal.failures.deliver(entry, failure)
        raise failure


class Handle(Generic[T_co]):
    """A timer, signal, child or candidate that a handler can wait for, alone or with `all` or `first`."""

    def __init__(self, journal: Journal, entry: Message, hint: Any) -> None:
        self.kind: str = entry["kind"]
        """sleep, signal, child or step."""
        self.name: str = entry["name"]
        self._slot = _Slot(journal, entry, hint)

    def __repr__(self) -> str:
        return f"<{self.kind} {self.name!r}>"

    def result(self) -> T_co:
        """Wait for the result. Raise `SignalTimeout`, `ChildFailed` or `StepFailed` if there is none."""
        return _run(_all(_blocking(self._slot.journal), [self]))[0]

    async def aresult(self) -> T_co:
        """Like `result`, for asyncio."""
        return (await _arun(_all(self._slot.journal, [self])))[0]


class Child(Handle[T_co]):
    """A child task, from `spawn`."""

    @property
    def id(self) -> str:
        """The ID of the task; empty if it was not created because its unique key was taken."""
        return str(self._slot.entry.get("child_id", ""))


def candidate(
    name: str, fn: Callable[..., T], /, *args: Any, into: Any = None, max_attempts: int | None = None,
    backoff: _Backoff | None = None, timeout: Duration | None = None, final: execution.Final = (), **kwargs: Any,
) -> Handle[T]:  # fmt: skip
    """Return a handle for a step, which runs as in `run`, but in its own thread, when `first`, `all` or `result` needs it.

    If it loses a race, it is not retried and has no result. Its thread is abandoned, and stops at `current_task().check()`.
    """
    return _run(_candidate(_blocking(), name, partial(fn, *args, **kwargs), into, max_attempts, backoff, timeout, final or ()))


@overload
async def acandidate(
    name: str, fn: Callable[..., Awaitable[T]], /, *args: Any, into: Any = None, max_attempts: int | None = None,
    backoff: _Backoff | None = None, timeout: Duration | None = None, final: execution.Final = (), **kwargs: Any,
) -> Handle[T]: ...  # fmt: skip
@overload
async def acandidate(
    name: str, fn: Callable[..., Plain], /, *args: Any, into: Any = None, max_attempts: int | None = None,
    backoff: _Backoff | None = None, timeout: Duration | None = None, final: execution.Final = (), **kwargs: Any,
) -> Handle[Plain]: ...  # fmt: skip
async def acandidate(
    name: str, fn: Callable[..., Any], /, *args: Any, into: Any = None, max_attempts: int | None = None,
    backoff: _Backoff | None = None, timeout: Duration | None = None, final: execution.Final = (), **kwargs: Any,
) -> Handle[Any]:  # fmt: skip
    """Like `candidate`, for asyncio. The function runs on the event loop, and is cancelled if it loses."""
    call = partial(fn, *args, **kwargs)
    return await _arun(_candidate(current_journal(), name, call, into, max_attempts, backoff, timeout, final or ()))


def _candidate(journal: Journal, name: str, call: partial[Any], into: Any, *options: Any) -> Operation[Handle[Any]]:
    with journal.operation():
        journal.running.check()
        yield from journal.prepare(f"step {name!r}")
        if journal.claim("step", name) is None:  # a replay reaches the entry even if it never asks for the result
            journal.release("step", name)
    handle: Handle[Any] = Handle(journal, {"kind": "step", "name": name, "number": 0, "state": "done"}, Any)
    step = execution.Step(journal, name, stored.return_type(call.func) if into is None else into, *options)
    _slot(handle).step = candidates.Candidate(journal, name, step, call, asyncio._get_running_loop())
    return handle


def _steps_of(handles: Sequence[Handle[Any]]) -> list[candidates.Candidate]:
    return [step for handle in handles if (step := _slot(handle).step)]


def _entries_of(handles: Sequence[Handle[Any]]) -> list[Message]:
    """Return the current entries of the handles that are not steps."""
    _pending(handles)
    return [_slot(handle).entry for handle in handles if handle.kind != "step"]


def all(handles: Iterable[Handle[T]]) -> list[T]:  # noqa: A001
    """Wait until all handles are ready. Return their results in order, or raise the first failure in that order."""
    return _run(_all(_blocking(), list(handles)))


async def aall(handles: Iterable[Handle[T]]) -> list[T]:
    """Like `all`, for asyncio."""
    return await _arun(_all(current_journal(), list(handles)))


def _all(journal: Journal, handles: Sequence[Handle[T]]) -> Operation[list[T]]:
    def values() -> Operation[list[T]]:
        results = []
        for handle in handles:
            results.append((yield from _slot(handle).value()))
        return results

    yield from candidates.complete(journal, _steps_of(handles))
    while True:
        with journal.operation(catchable=(*RESULTS, StepFailed)):
            journal.running.check()
            yield from journal.prepare(f"the wait for {getattr(handles[0], 'name', '')!r}" if handles else "a wait")
            pending, entries = _pending(handles), _entries_of(handles)
            if interrupted := next((e for e in entries if e.get("interrupted")), None):
                yield from journal.interruption(interrupted)
            if not pending:
                # No work has followed a provisional failure, so it must not overtake an earlier one.
                if any(e.get("provisional") for e in entries):
                    yield from journal.replay.pass_barrier()
                return cast("list[T]", (yield from journal.order.deliver(entries, values())))
        yield from journal.waits.wait(pending)


def first(name: str, handles: Iterable[H], *, keep: bool = False) -> H:
    """Return the handle that was ready first, and record that choice. Cancel the others, unless `keep` is set.

    To race steps, pass handles from `candidate`. Unlike the winner of a race between threads, this one is the same in every replay.
    """
    journal, listed = _blocking(), list(handles)
    with journal.waits.expecting():
        return _run(_first(journal, name, listed, keep))


async def afirst(name: str, handles: Iterable[H], *, keep: bool = False) -> H:
    """Like `first`, for asyncio."""
    journal, listed = current_journal(), list(handles)
    with journal.waits.expecting():
        return await _arun(_first(journal, name, listed, keep))


def _first(journal: Journal, name: str, handles: Sequence[H], keep: bool) -> Operation[H]:
    if not handles:
        raise errors.Permanent(f"first({name!r}) needs at least one handle")
    if steps := _steps_of(handles):
        return _winner(
            name, handles, (yield from races.StepRace(journal, name, steps, partial(_entries_of, handles), keep).winner())
        )
    while True:
        with journal.operation():
            journal.running.check()
            yield from journal.prepare(f"first({name!r})")
            kind, pending = "step", _pending(handles)
            if (kind, name) in journal.entries or (journal.level < 6 and ("race", name) not in journal.entries):
                if winner := (yield from _first_as_step(journal, name, handles, keep)):
                    return winner
            elif (race := (yield from _race(journal, name, handles, keep)))["state"] == "done":
                winner = _winner(name, handles, json.loads(b64decode(race["value"])))
                _pending(handles)
                deadline = min(stamp(_slot(h).entry, "deadline") or NEVER for h in handles)
                yield from journal.order.deliver([race], None, deadline)
                return winner
            else:
                kind, pending = "race", [race]
        yield from journal.waits.wait(pending, True, _pending(handles))
        journal.release(kind, name)


def _race(journal: Journal, name: str, handles: Sequence[Handle[Any]], keep: bool) -> Operation[Message]:
    """Return the entry of a race, which the server decides."""
    if (race := journal.claim("race", name)) is None:
        _check_candidates(name, handles)
        yield from journal.begin()
        numbers = list(dict.fromkeys(_slot(h).entry["number"] for h in handles))
        race = yield from journal.write_result({"kind": "race", "name": name, "candidates": numbers, "keep": keep})
    if race.get("interrupted"):
        yield from journal.interruption(race)
    if race["state"] == "cancelled":
        raise races.all_cancelled(name)
    return race


def _first_as_step(journal: Journal, name: str, handles: Sequence[H], keep: bool) -> Operation[H | None]:
    """Decide a race without the server, as feature level 5 requires."""
    if (entry := journal.claim("step", name)) is not None and entry["state"] == "done":
        return _winner(name, handles, (yield from journal.order.deliver([entry], journal.value(entry, Any))))
    _check_candidates(name, handles)
    if not (ready := [h for h in handles if _slot(h).entry["state"] != "pending" and not _is_cancelled(h)]):
        return None
    winner = min(ready, key=lambda h: records.read_time(_slot(h).entry["finished_at"]))
    data = journal.encode("step", name, {"kind": winner.kind, "name": winner.name}, Any)
    # The losers stay pending in this attempt, because one may finish just before it is cancelled.
    cancel = [] if keep else [entry["number"] for entry in _pending(handles)]
    return _winner(name, handles, (yield from execution.record(journal, name, data, Any, cancel=cancel)))


def _is_cancelled(handle: Handle[Any]) -> bool:
    return bool(_slot(handle).entry["state"] == "cancelled")


def _check_candidates(name: str, handles: Sequence[Handle[Any]]) -> None:
    if not any(not _is_cancelled(h) for h in handles):
        raise races.all_cancelled(name)


def _winner(name: str, handles: Sequence[H], recorded: Any) -> H:
    for handle in handles:
        if recorded == {"kind": handle.kind, "name": handle.name}:
            _slot(handle).journal.given.add(
                _slot(handle).entry["number"]
            )  # the handler may need no more than to know that it arrived
            return handle
    raise errors.Permanent(f"the recorded winner of first({name!r}) is not among its handles: retry the task from that step")


def _slot(handle: Handle[Any]) -> _Slot:
    if not isinstance(handle, Handle):
        raise errors.Permanent(f"expected a handle from timer, signal, spawn or candidate, not {type(handle).__name__}")
    return handle._slot  # noqa: SLF001


def _pending(handles: Sequence[Handle[Any]]) -> list[Message]:
    """Update handles from the journal, and return the entries that are pending."""
    slots = list(map(_slot, handles))
    for slot in slots:
        with slot.journal.lock:
            if slot.journal.holds(slot.entry):
                slot.entry = slot.journal.entries[slot.entry["kind"], slot.entry["name"]]
    return [slot.entry for slot in slots if slot.entry["state"] == "pending"]


# Timers and signals


def timer(name: str, duration: Duration) -> Handle[None]:
    """Start a timer without waiting for it."""
    return _run(_handle(_blocking(), "sleep", name, Any, lambda: {"seconds": _seconds(duration, 0.0)}))


async def atimer(name: str, duration: Duration) -> Handle[None]:
    """Like `timer`, for asyncio."""
    return await _arun(_handle(current_journal(), "sleep", name, Any, lambda: {"seconds": _seconds(duration, 0.0)}))


def timer_until(name: str, when: datetime) -> Handle[None]:
    """Start a timer that ends at a time, which needs a time zone and may be in the past."""
    journal = _blocking()
    return _run(_handle(journal, "sleep", name, Any, partial(_until, journal, when)))


async def atimer_until(name: str, when: datetime) -> Handle[None]:
    """Like `timer_until`, for asyncio."""
    journal = current_journal()
    return await _arun(_handle(journal, "sleep", name, Any, partial(_until, journal, when)))


def sleep(name: str, duration: Duration) -> None:
    """Suspend the task until the duration has passed since the first call."""
    if not _blocking().replayed("sleep", name):
        with current_journal().waits.expecting():
            timer(name, duration).result()


async def asleep(name: str, duration: Duration) -> None:
    """Like `sleep`, for asyncio."""
    if not current_journal().replayed("sleep", name):
        with current_journal().waits.expecting():
            await (await atimer(name, duration)).aresult()


def sleep_until(name: str, when: datetime) -> None:
    """Suspend the task until a time, which needs a time zone and may be in the past."""
    with _blocking().waits.expecting():
        timer_until(name, when).result()


async def asleep_until(name: str, when: datetime) -> None:
    """Like `sleep_until`, for asyncio."""
    with current_journal().waits.expecting():
        await (await atimer_until(name, when)).aresult()


@overload
def signal(name: str, timeout: Duration | None = None, *, into: type[T], mailbox: str = "") -> Handle[T]: ...
@overload
def signal(name: str, timeout: Duration | None = None, *, into: object = Any, mailbox: str = "") -> Handle[Any]: ...
def signal(name: str, timeout: Duration | None = None, *, into: Any = Any, mailbox: str = "") -> Handle[Any]:
    """Return a handle for a signal, or for the next message in a mailbox, without waiting for it. The timeout starts now."""
    journal = _blocking()
    return _run(_handle(journal, "signal", name, into, partial(_reception, journal, name, mailbox, timeout)))


@overload
async def asignal(name: str, timeout: Duration | None = None, *, into: type[T], mailbox: str = "") -> Handle[T]: ...
@overload
async def asignal(name: str, timeout: Duration | None = None, *, into: object = Any, mailbox: str = "") -> Handle[Any]: ...
async def asignal(name: str, timeout: Duration | None = None, *, into: Any = Any, mailbox: str = "") -> Handle[Any]:
    """Like `signal`, for asyncio."""
    journal = current_journal()
    return await _arun(_handle(journal, "signal", name, into, partial(_reception, journal, name, mailbox, timeout)))


@overload
def receive(name: str, mailbox: str, timeout: Duration | None = None, *, into: type[T]) -> T: ...
@overload
def receive(name: str, mailbox: str, timeout: Duration | None = None, *, into: object = Any) -> Any: ...
def receive(name: str, mailbox: str, timeout: Duration | None = None, *, into: Any = Any) -> Any:
    """Return the oldest message in a mailbox, or raise `SignalTimeout`. The message is recorded under `name`."""
    if entry := (journal := _blocking()).replayed("signal", name):
        return _run(journal.value(entry, into))
    with journal.waits.expecting():
        return signal(name, timeout, into=into, mailbox=mailbox).result()


@overload
async def areceive(name: str, mailbox: str, timeout: Duration | None = None, *, into: type[T]) -> T: ...
@overload
async def areceive(name: str, mailbox: str, timeout: Duration | None = None, *, into: object = Any) -> Any: ...
async def areceive(name: str, mailbox: str, timeout: Duration | None = None, *, into: Any = Any) -> Any:
    """Like `receive`, for asyncio. Cancelling the call withdraws it, so that it takes no message from the mailbox."""
    if not (journal := current_journal()).store.codec_may_block and (entry := journal.replayed("signal", name)):
        return _run(journal.value(entry, into))
    try:
        with journal.waits.expecting():
            handle = await asignal(name, timeout, into=into, mailbox=mailbox)
            if _is_cancelled(handle) and not _slot(handle).entry.get("interrupted"):
                await _arun(_renew(_slot(handle), partial(_reception, journal, name, mailbox, timeout)))
            return await handle.aresult()
    except asyncio.CancelledError:
        if mailbox and mailbox != name:  # a signal stays open, because its sender would be refused
            journal.withdraw(name)
        raise


def _renew(slot: _Slot, fields: Callable[[], Message]) -> Operation[None]:
    """Replay a receive that an earlier attempt has withdrawn. It starts again if the handler waits instead of cancelling it."""
    journal, entry = slot.journal, slot.entry
    yield from journal.waits.wait([entry])
    with journal.operation():
        yield from journal.begin()
        slot.entry = yield from journal.write_result(
            {"kind": "signal", "name": entry["name"], "forget": [entry["number"]], **fields()}
        )


@overload
def wait(name: str, timeout: Duration | None = None, *, into: type[T]) -> T: ...
@overload
def wait(name: str, timeout: Duration | None = None, *, into: object = Any) -> Any: ...
def wait(name: str, timeout: Duration | None = None, *, into: Any = Any) -> Any:
    """Return the payload of a signal, which may have arrived already, or raise `SignalTimeout`. An empty payload is None."""
    return receive(name, name, timeout, into=into)


@overload
async def await_signal(name: str, timeout: Duration | None = None, *, into: type[T]) -> T: ...
@overload
async def await_signal(name: str, timeout: Duration | None = None, *, into: object = Any) -> Any: ...
async def await_signal(name: str, timeout: Duration | None = None, *, into: Any = Any) -> Any:
    """Like `wait`, for asyncio."""
    return await areceive(name, name, timeout, into=into)


def _handle(journal: Journal, kind: str, name: str, hint: Any, fields: Callable[[], Message]) -> Operation[Handle[Any]]:
    """Return the handle of an entry. `fields` validates the arguments, which do not matter once the entry exists."""
    [entry] = yield from journal.create(kind, [name], lambda _: fields())
    return Handle(journal, entry, hint)


def _reception(journal: Journal, name: str, mailbox: str, timeout: Duration | None) -> Message:
    fields: Message = {"seconds": 0.0 if timeout is None else _seconds(timeout, _SHORTEST_TIMEOUT)}
    if mailbox and mailbox != name:
        journal.require_level6("a mailbox")
        fields["mailbox"] = mailbox
    return fields


def _until(journal: Journal, when: datetime) -> Message:
    if not isinstance(when, datetime) or when.utcoffset() is None:
        raise errors.Permanent(f"{when!r} is not a datetime with a time zone: use datetime.now(timezone.utc) or .astimezone()")
    if journal.level < 6:
        return {"seconds": max((when - datetime.now(timezone.utc)).total_seconds(), 0.0)}
    return {"until": when.astimezone(timezone.utc).isoformat()}


def _seconds(duration: Duration, least: float) -> float:
    try:
        seconds = errors.seconds(duration)
    except errors.InvalidError as e:
        raise errors.Permanent(str(e)) from None
    if not math.isfinite(seconds):
        raise errors.Permanent(f"a duration must be finite, not {seconds}")
    return max(seconds, least)


# Children


@overload
def spawn(name: str, task: Task[P, Any, T], /, *args: P.args, **kwargs: P.kwargs) -> Child[T]: ...
@overload
def spawn(name: str, task: NewTask, /) -> Child[Any]: ...
def spawn(name: str, task: Task[..., Any, Any] | NewTask, /, *args: Any, **kwargs: Any) -> Child[Any]:
    """Enqueue a child exactly once: `spawn("mail", send_mail.options(priority=9), to="ada@example.com")`.

    A task without a queue of its own runs in its parent's. Cancelling the parent cancels it.
    """
    return _run(_spawn_one(_blocking(), name, task, args, kwargs))[0]


@overload
async def aspawn(name: str, task: Task[P, Any, T], /, *args: P.args, **kwargs: P.kwargs) -> Child[T]: ...
@overload
async def aspawn(name: str, task: NewTask, /) -> Child[Any]: ...
async def aspawn(name: str, task: Task[..., Any, Any] | NewTask, /, *args: Any, **kwargs: Any) -> Child[Any]:
    """Like `spawn`, for asyncio."""
    return (await _arun(_spawn_one(current_journal(), name, task, args, kwargs)))[0]


@overload
def spawn_many(children: Mapping[str, NewTask], *, into: type[T]) -> list[Child[T]]: ...
@overload
def spawn_many(children: Mapping[str, NewTask], *, into: object = None) -> list[Child[Any]]: ...
def spawn_many(children: Mapping[str, NewTask], *, into: Any = None) -> list[Child[Any]]:
    """Spawn children by name, up to 1,000 per request: `spawn_many({url: crawl.new(url) for url in urls})`.

    The type of the results is `into`, or else the return annotation of each task, if this program defines it.
    """
    return _run(_spawn(_blocking(), dict(children), into))


@overload
async def aspawn_many(children: Mapping[str, NewTask], *, into: type[T]) -> list[Child[T]]: ...
@overload
async def aspawn_many(children: Mapping[str, NewTask], *, into: object = None) -> list[Child[Any]]: ...
async def aspawn_many(children: Mapping[str, NewTask], *, into: Any = None) -> list[Child[Any]]:
    """Like `spawn_many`, for asyncio."""
    return await _arun(_spawn(current_journal(), dict(children), into))


def _spawn_one(journal: Journal, name: str, task: Any, args: Any, kwargs: Any) -> Operation[list[Child[Any]]]:
    if isinstance(task, Task):
        [entry] = yield from _create_children(journal, [name], lambda _: task.new(*args, **kwargs))
        return [Child(journal, entry, task.returns)]
    if args or kwargs:
        raise errors.Permanent(f"child {name!r} has arguments, so it must be a function with @rowlock.task")
    return (yield from _spawn(journal, {name: task}, None))


def _spawn(journal: Journal, children: dict[str, NewTask], into: Any) -> Operation[list[Child[Any]]]:
    for name, new in children.items():
        if not isinstance(new, NewTask):
            raise errors.Permanent(f"child {name!r} must be the result of a task's new() method, not {type(new).__name__}")

    def result_type(new: NewTask) -> Any:
        return into if into is not None else tasks.defined[new.kind].returns if new.kind in tasks.defined else Any

    entries = yield from _create_children(journal, list(children), children.__getitem__)
    return [Child(journal, entry, result_type(new)) for entry, new in zip(entries, children.values(), strict=True)]


def _create_children(journal: Journal, names: list[str], task_of: Callable[[str], NewTask]) -> Operation[list[Message]]:
    """Return the entries of children. The enqueue hooks see only those that no earlier attempt has created."""
    context, created = contextvars.copy_context(), dict[str, NewTask]()  # `fields` may run in another thread

    def fields(name: str) -> Message:
        new = task_of(name)
        if not new.options.get("queue"):
            new = new.with_options({"queue": journal.running.queue or "default"})
        new = created[name] = _hooks.prepare(new, journal.store.codec)
        _hooks.report_request_id(new, "in a child, which is enqueued once for its name")
        return {"child": new.message(journal.store.codec)}

    entries = yield from journal.create("child", names, lambda name: context.run(fields, name))
    for name, entry in zip(names, entries, strict=True):
        if name in created and entry.get("child_id"):
            _hooks.announce(created[name], entry["child_id"])
    return entries
