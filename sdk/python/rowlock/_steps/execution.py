"""One call of a step: whether its function runs, and what is recorded when it ends."""

from __future__ import annotations

import asyncio
import inspect
import math
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any

from rowlock import _django, _trace, errors
from rowlock._exchange import Message
from rowlock._steps import details, drivers, failures, retries, timeouts
from rowlock._steps.branches import in_step
from rowlock._steps.drivers import Operation
from rowlock._steps.journal import MAX_NAME, Journal
from rowlock._values import stored
from rowlock.errors import Duration
from rowlock.options import BackoffPolicy

# A step with its own attempts times out before its task does: by this share of the task's timeout, and at most these seconds.
MARGIN, LONGEST_MARGIN = 0.1, 2.0


class Step:
    """`run` and `arun` return None and set `value`, or return an entry on which the task must suspend."""

    def __init__(
        self, journal: Journal, name: str, hint: Any,
        max_attempts: int | None, backoff: BackoffPolicy | Sequence[Duration] | None, timeout: Duration | None,
    ) -> None:  # fmt: skip
        self.value: Any = None
        self._journal, self._name, self._hint = journal, name, hint
        self._options = max_attempts, backoff, timeout
        self._has_attempts = max_attempts is not None or backoff is not None
        self._policy: retries.Policy | None = None
        self._timeout = math.inf
        self._margin = 0.0  # set if the task's timeout limits the step
        self._started = 0.0

    def run(self, function: Callable[[], Any]) -> Message | None:
        """Perform the step, blocking."""
        journal = self._journal
        with journal.operation(self._name):
            if (entry := drivers.run(self._begin())) is not None:
                return drivers.run(self._replay(entry))
            try:
                with self._executing():
                    value = self._call(function)
            except retries.AttemptError as attempt:
                error = attempt.error
            else:
                if inspect.iscoroutine(value):
                    value.close()
                    raise errors.Permanent(f"the function of step {self._name!r} is async: use astep")
                return drivers.run(self._succeed(value))
            return drivers.run(self._fail_attempt(error))

    async def arun(self, function: Callable[[], Any]) -> Message | None:
        """Perform the step in asyncio."""
        with self._journal.operation(self._name):
            if (entry := await drivers.arun(self._begin())) is not None:
                return await drivers.arun(self._replay(entry))
            try:
                with self._executing(), timeouts.cancelling(self._name, self._timeout):
                    value = function()
                    if inspect.isawaitable(value):
                        value = await value
            except retries.AttemptError as attempt:
                error = attempt.error
            else:
                return await drivers.arun(self._succeed(value))
            return await drivers.arun(self._fail_attempt(error))

    # Before the function

    def _begin(self) -> Operation[Message | None]:
        """Claim the step. Return None if its function must run, and otherwise the entry to replay or to wait for."""
        journal, name = self._journal, self._name
        journal.running.check()
        yield from journal.prepare(f"step {name!r}", retried=name)
        entry = journal.claim("step", name)
        try:
            if entry is not None and (entry := (yield from self._recorded(entry))) is not None:
                return entry
            return (yield from self._start())
        except BaseException:
            journal.release("step", name)
            raise

    def _recorded(self, entry: Message) -> Operation[Message | None]:
        """Return the entry that takes the place of running the function, if any, or raise the recorded failure."""
        journal = self._journal
        backoff = journal.entries.get(("sleep", self._name + retries.SUFFIX))
        if entry.get("interrupted") or (backoff and backoff.get("interrupted")):
            raise journal.interruption(entry)
        if entry["state"] == "done":
            return entry
        if backoff is not None and self._has_attempts:
            return backoff if backoff["state"] == "pending" else None
        seen = journal.dependence.seen.get(("step", self._name))
        if seen is not None and not isinstance(seen.error, failures.FinalFailure):  # the handler has its own retry loop
            return None
        stands = seen is not None and seen.stands
        try:
            if entry.get("reopened") and not stands:
                if (yield from journal.replay.is_independent(entry)):
                    yield from journal.write([{"forget": [entry["number"]]}])
                    return None
                yield from journal.write([{"confirm": [entry["number"]]}])
                stands = True
            error = yield from self._recorded_error(entry)
        except asyncio.CancelledError as e:
            if not journal.running.stopped:
                journal.dependence.deliver(entry, e, stands)
            raise
        journal.dependence.deliver(entry, error, stands)
        raise error

    def _recorded_error(self, entry: Message) -> Operation[Exception]:
        text = entry.get("error", "")
        if text.partition(":")[0] == failures.CANCELLED:
            yield from self._journal.replay.await_cancellation(entry)
            return failures.not_cancelled_again(self._name)
        return failures.replay(self._name, text, self._has_attempts, (yield from self._journal.data(entry, "error_detail")))

    def _start(self) -> Operation[Message | None]:
        """Return None once the function may start, or an entry on which to yield."""
        journal, name = self._journal, self._name
        self._validate()
        with journal.lock:
            journal.dependence.drop(("step", name))
        yield from journal.replay.pass_barrier()
        if self._policy and journal.recorded and journal.time_left() < journal.running.timeout_seconds / 2:
            return journal.recorded  # the next attempt has the whole timeout
        yield from journal.dependence.settle(recording=True)
        if journal.cancel_requested and not journal.shields:
            [entry] = yield from journal.write(
                [{"kind": "step", "name": name, "interrupt": True, "forget": journal.remains_of(name)}]
            )
            if entry and entry.get("interrupted"):
                raise journal.interruption(entry)
        if journal.pause:
            raise errors.Snooze(journal.pause)
        if journal.broken is not None:
            raise journal.broken
        journal.check()
        margin = min(journal.running.timeout_seconds * MARGIN, LONGEST_MARGIN)
        if self._policy and journal.time_left() - margin < self._timeout:
            self._timeout, self._margin = max(journal.time_left() - margin, 0.0), margin
        return None

    def _validate(self) -> None:
        name, (max_attempts, backoff, timeout) = self._name, self._options
        self._policy = retries.policy(name, max_attempts, backoff)
        if self._policy and len(name.encode()) > (limit := MAX_NAME - len(retries.SUFFIX)):
            raise errors.Permanent(f"step {name!r} has retries, so its name is limited to {limit} bytes")
        try:
            self._timeout = math.inf if timeout is None else errors.seconds(timeout)
        except errors.InvalidError as e:
            raise errors.Permanent(f"step {name!r}: invalid timeout: {e}") from None
        if not self._timeout > 0:
            raise errors.Permanent(f"step {name!r}: the timeout must be positive")

    def _replay(self, entry: Message) -> Operation[Message | None]:
        if (entry["kind"], entry["name"]) != ("step", self._name):
            return entry
        self.value = yield from self._journal.value(entry, self._hint)
        return None

    # The function

    def _call(self, function: Callable[[], Any]) -> Any:
        if self._options[2] is not None:
            return timeouts.in_thread(self._name, self._timeout, partial(_django.in_own_thread, function))
        with _django.refusing_uncommitted_writes(self._uncommitted):
            if not self._margin:
                return function()
            # The function stays in the handler's thread, whose connections it may use.
            with timeouts.watching(self._name, self._timeout, self._margin / 4, self._give_up):
                return function()

    def _uncommitted(self) -> Exception:
        return self._journal.fail(
            errors.Permanent(
                f"step {self._name!r} writes to the database inside transaction.atomic, so a rollback would undo a recorded step: "
                "open the transaction inside the step"
            )
        )

    def _give_up(self, error: Exception) -> None:
        """Count the attempt of a function that blocks the handler's thread, and suspend the task in the handler's place."""
        journal = self._journal
        entry = drivers.run(self._fail_attempt(error))
        with journal.lock:
            journal.suspension = journal.suspension or journal.shielding({"entries": [entry["number"]], "first": True})
        journal.store.suspend(journal.running.id, journal.running.token, journal.suspension)
        journal.running._end("lease_lost")

    @contextmanager
    def _executing(self) -> Iterator[None]:
        """Surround the function, and note its error. With a policy, raise `AttemptError` instead."""
        journal, name = self._journal, self._name
        self._started, token = time.monotonic(), in_step.set((journal.branches, name))
        try:
            with _trace.step_span(journal.running, name):
                yield
        except BaseException as e:
            failed = isinstance(e, (Exception, asyncio.CancelledError)) and not isinstance(e, (errors.Stopped, errors.Snooze))
            failed = failed and not journal.running.stopped and e is not journal.broken
            if failed and self._policy and isinstance(e, Exception):
                raise retries.AttemptError(e) from None
            if failed:
                journal.dependence.failed(name, e, time.monotonic() - self._started)
            journal.release("step", name)
            raise
        finally:
            in_step.reset(token)

    # After the function

    def _succeed(self, value: Any) -> Operation[None]:
        data = self._journal.encode("step", self._name, value, self._hint)
        self.value = yield from record(self._journal, self._name, data, self._hint, seconds=time.monotonic() - self._started)

    def _fail_attempt(self, error: Exception) -> Operation[Message]:
        """Record the failure of a step that has a policy. Return the entry to suspend on, or raise the final failure."""
        journal, name, seconds = self._journal, self._name, time.monotonic() - self._started
        assert self._policy is not None
        number = retries.failures_in(journal.entries.get(("step", name), {}).get("error", "")) + 1
        if (delay := self._policy.delay(number, error)) is not None:
            # The sleep comes first, because a failure without it is final.
            sleep = {"kind": "sleep", "name": name + retries.SUFFIX, "seconds": delay}
            [backoff] = yield from journal.write([sleep | {"forget": self._number_of("sleep", name + retries.SUFFIX)}])
            write = {"kind": "step", "name": name, "error": failures.summary(error, retries.prefix(number)), "seconds": seconds}
            yield from journal.write([write | {"forget": self._number_of("step", name)}])
            return backoff
        detail = details.encode(error)
        write = yield from journal.with_codec(partial(journal.dependence.describe, name, error, detail, seconds, "by_operator"))
        [entry] = yield from journal.write([write | {"forget": journal.remains_of(name)}])
        if self._margin and seconds >= self._timeout - self._margin / 4:
            return entry  # the next attempt raises the failure, and has the whole timeout to compensate
        final = failures.replay(name, failures.summary(error), True, detail)
        journal.dependence.deliver(entry, final)
        raise final from error

    def _number_of(self, kind: str, name: str) -> list[int]:
        return [entry["number"]] if (entry := self._journal.entries.get((kind, name))) else []


def record(journal: Journal, name: str, data: bytes, hint: Any, **fields: Any) -> Operation[Any]:
    """Record a step's value, and return the value that a replay will return."""
    try:
        write = (yield from journal.seal("step", name, data)) | fields
        entry = None
        while entry is None or entry["state"] == "failed":  # another branch may be recording the previous failure
            [entry] = yield from journal.write([write | {"forget": journal.remains_of(name)}])
    except BaseException:
        journal.release("step", name)
        raise
    if entry["value"] == write["value"]:
        return stored.decode(data, hint)
    return (yield from journal.value(entry, hint))
