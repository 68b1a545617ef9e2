"""Tells when a replay has caught up with a checkpoint. Until then, its saves repeat earlier ones and would take the value back."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from rowlock._http import Message
from rowlock._steps.drivers import Operation
from rowlock._steps.replay import Replay


class CatchUp:
    """Follows one attempt's saves of a recorded checkpoint."""

    def __init__(self, replay: Replay, entry: Message, data: bytes) -> None:
        self._replay, self._entry, self._recorded = replay, entry, data
        self._revision = int(entry["revision"])
        self._previous: bytes | None = None
        self._changes = 0
        self._saved_recorded = False

    def resume(self) -> bool:
        """Note that the handler reads the value. Report whether it resumes from there, because it has saved nothing yet."""
        if self._previous is None:
            self._replay.horizon = max(self._replay.horizon, self._entry["number"])
        return self._previous is None

    def save(self, data: bytes) -> None:
        """Note a save."""
        self._changes += data != self._previous
        self._previous = data
        self._saved_recorded |= data == self._recorded

    @property
    def is_ahead(self) -> bool:
        """Whether this attempt has changed the value more often than the earlier ones did."""
        return self._changes > self._revision

    def is_done(self) -> bool:
        """Report whether two of three signs show that the replay has caught up. A deploy can falsify any one of them."""
        if self._revision <= 1:  # there is no earlier value to repeat
            return True
        replay, following = self._replay, self._replay.work_after(self._entry)
        as_often = self._changes >= self._revision or replay.horizon > 0
        return self._saved_recorded + as_often + (following is None or replay.has_passed(following)) >= 2


class HeldSave(NamedTuple):
    """A value that differs from the recorded one, and is only in memory."""

    catch_up: CatchUp
    write: Callable[[], Operation[None]]
