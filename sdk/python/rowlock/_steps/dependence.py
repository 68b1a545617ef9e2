"""Decides which failures stand: those on which the handler's further work evidently depends."""

from __future__ import annotations

import shlex
from base64 import b64encode
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

from rowlock._exchange import Message
from rowlock._steps import details, drivers, failures, retries, stacks
from rowlock._steps.branches import Delivery
from rowlock._steps.drivers import Operation

if TYPE_CHECKING:
    from rowlock._steps.journal import Journal, Key


@dataclass(eq=False)
class Failure:
    """The error of a step, child or wait that was raised in the handler."""

    key: Key
    error: BaseException
    delivery: Delivery | None = None
    """Set for a step."""
    number: int = 0
    """That of its entry, or 0 while it is not recorded."""
    stands: bool = False
    seconds: float = 0.0
    detail: bytes = b""
    followed_by: str = ""


class Dependence:
    """The failures that one attempt has seen. The journal's lock guards it."""

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self.seen: dict[Key, Failure] = {}
        self.undecided: dict[Key, Failure] = {}
        """Those that do not stand."""
        self._writing: Future[Any] | None = None

    def failed(self, name: str, error: BaseException, seconds: float) -> None:
        """Note the error of a step's function. It is recorded only if the attempt continues."""
        detail = details.encode(error)  # now, because the handler may change the error
        with self._journal.lock:
            self._add(Failure(("step", name), error, self._journal.branches.deliver(error), seconds=seconds, detail=detail))

    def deliver(self, entry: Message, error: BaseException, stands: bool = False) -> None:
        """Note that the failure of an entry is raised in the caller."""
        key, stands = (entry["kind"], entry["name"]), stands or not entry.get("provisional")
        with self._journal.lock:
            if key[0] != "step" and key in self.seen:
                return
            delivery = self._journal.branches.deliver(error) if key[0] == "step" and not stands else None
            self._add(Failure(key, error, delivery, entry["number"], stands))

    def _add(self, failure: Failure) -> None:
        self.drop(failure.key)
        self.seen[failure.key] = failure
        if not failure.stands:
            self.undecided[failure.key] = failure

    def drop(self, key: Key) -> None:
        """Forget a failure, because its step runs again or its entry is removed."""
        self.seen.pop(key, None)
        self.undecided.pop(key, None)

    def follow(self, operation: str) -> None:
        """Note the start of an operation in the caller's branch."""
        with self._journal.lock:
            self._journal.branches.follow()
            for failure in self.undecided.values():
                if failure.delivery and failure.delivery.followed:
                    failure.followed_by = failure.followed_by or operation

    def settle(self, recording: bool = False, retried: str = "") -> Operation[None]:
        """Make durable what the next operation may depend on. `recording` means that it will add an entry."""
        return self._settle(lambda f: _is_due(f, recording) and f.key != ("step", retried))

    def record_possible_compensations(self) -> Operation[None]:
        """End a failed attempt. Its last failures are recorded only if the journal has a provisional one.

        They may then be its compensations, and the retry's experiment needs their entries.
        """
        with self._journal.lock:
            entries, standing = self._journal.entries, {key for key, f in self.seen.items() if f.stands}
            undecided = any(key[0] == "step" and e.get("provisional") and key not in standing for key, e in entries.items())
        if undecided:
            yield from self._settle(lambda f: not f.number and f.key not in entries)

    def _settle(self, is_due: Callable[[Failure], bool]) -> Operation[None]:
        journal = self._journal
        while self.undecided or self._writing:
            with journal.lock:
                due = []
                if self._writing is None:
                    due = [f for f in self.undecided.values() if is_due(f)]
                    if not due:
                        return
                    self._writing = journal.request()
                writing = self._writing
            if due:  # in the background, because other branches rely on it even if the caller is cancelled
                journal.store.submit(partial(drivers.run, self._record(due)), partial(self._recorded, writing))
            yield writing

    def _recorded(self, writing: Future[Any], result: Any) -> None:
        with self._journal.lock:
            self._writing = None
            if isinstance(result, Exception):
                self._journal.fail(result)
            self._journal.resolve(writing, result)

    def _record(self, due: list[Failure]) -> Operation[None]:
        journal = self._journal
        new, confirmed = [f for f in due if not f.number], [f for f in due if f.number]
        writes = []
        for f in new:
            write = self.describe(f.key[1], f.error, f.detail, f.seconds, "never" if _is_followed(f) else "by_retry")
            writes.append(write | {"forget": journal.remains_of(f.key[1])})
        if confirmed:
            writes.append({"confirm": [f.number for f in confirmed]})
        entries = yield from journal.write(writes)
        with journal.lock:
            for f, entry in zip(new, entries, strict=False):
                f.number, f.stands = entry["number"], not entry.get("provisional")
            for f in confirmed:
                f.stands = True
            self.undecided = {key: f for key, f in self.undecided.items() if not f.stands}

    def describe(self, name: str, error: BaseException, detail: bytes, seconds: float, reopen: str) -> Message:
        """Return the write that records a step's failure. It uses the codec."""
        write = {"kind": "step", "name": name, "error": failures.summary(error), "seconds": seconds}
        if self._journal.level >= 6:
            write["reopen"] = reopen
            if len(sealed := self._journal.store.codec.encode(f"step:{name}", detail)) <= details.MAX_STORED:
                write["error_detail"] = b64encode(sealed).decode()
        return write

    def standing_cause(self, error: BaseException) -> Failure | None:
        """Return the step whose standing failure is an error or caused it."""
        causes = {id(e) for e in stacks.causes(error)}
        return next((f for f in list(self.seen.values()) if f.stands and f.key[0] == "step" and id(f.error) in causes), None)

    def why_no_retry(self, error: BaseException) -> str:
        """Explain why a retry would end with the same error, or return an empty string if it may not."""
        journal = self._journal
        with journal.lock:
            if (cause := self.standing_cause(error)) is None or any(f.key[0] == "step" for f in self.undecided.values()):
                return ""
            steps = [e for e in journal.entries.values() if e["kind"] == "step"]
            if any(e.get("provisional") and (e["kind"], e["name"]) not in self.seen for e in steps):
                return ""
            name = cause.key[1]
            later = (e for e in journal.entries.values() if e["number"] > cause.number and e["name"] != name + retries.SUFFIX)
            last = max(later, key=lambda e: e["number"], default=None)  # earlier entries may belong to other branches
            work = cause.followed_by or (f"{last['kind']} {last['name']!r}" if last else "other work")
        option = "--only-step" if journal.level >= 6 else "--from-step"
        return (
            f"step {name!r} is not retried, because {work} followed its failure and stays in effect. "
            "Enqueue a new task to start over, or, only if that work undid no earlier step, use: "
            f"rowlock task retry {journal.running.id} {option} {shlex.quote(name)}"
        )


def _is_followed(failure: Failure) -> bool:
    return failure.delivery is not None and failure.delivery.followed


def _is_due(failure: Failure, recording: bool) -> bool:
    return not failure.number or _is_followed(failure) or (recording and failure.key[0] != "step")
