"""Tells when a replay has caught up with a checkpoint. Until then, its saves repeat earlier ones and would take the value back."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from rowlock._http import Message
from rowlock._steps.drivers import Operation
from rowlock._steps.replay import Replay
from rowlock._values.stored import Encoded


class Saves:
    """Numbers the saves of a checkpoint within one run. A save with the value of the one before keeps its number."""

    def __init__(self) -> None:
        self.number = 0
        self.latest: Encoded | None = None

    def add(self, data: Encoded) -> int:
        """Note a save, and return its number."""
        self.number += data != self.latest
        self.latest = data
        return self.number


class CatchUp:
    """Follows one attempt's saves of a recorded checkpoint."""

    def __init__(self, replay: Replay, entry: Message, data: Encoded, saves: Saves) -> None:
        self._replay = replay
        self._entry = entry
        self._recorded = data
        self._saves = saves
        # The revision is only a substitute, because it also counts the saves of earlier runs.
        self._number = int(entry.get("save_number") or entry["revision"])
        self._saved_recorded = self._saved_after_newest = False

    def resume(self) -> bool:
        """Note that the handler reads the value. If it has saved nothing yet, it resumes from there: report whether it does."""
        if self._saves.number:
            return False
        self._replay.horizon = max(self._replay.horizon, self._entry["number"])
        self._saves.number = self._number
        self._saves.latest = self._recorded
        return True

    def save(self, data: Encoded) -> None:
        """Note a save."""
        self._saved_recorded |= data == self._recorded
        self._saved_after_newest = self._replay.has_passed_newest()

    @property
    def is_ahead(self) -> bool:
        """Whether this attempt has changed the value more often than the run that saved the recorded one."""
        return self._saves.number > self._number

    def is_done(self) -> bool:
        """Report whether two of three signs show that the replay has caught up. A deploy can falsify any one of them."""
        if self._number <= 1:  # there is no earlier save to repeat
            return True
        as_often = self._saves.number >= self._number or self._replay.horizon > 0
        return self._saved_recorded + as_often + self._has_passed_following() >= 2

    def is_current(self) -> bool:
        """Report whether the latest save is the status of a handler that suspends now: the replay has passed the newest entry.

        A deploy may have added that entry before the recorded save, so an earlier save also needs the entry that followed it.
        """
        return self._saved_after_newest or (self._replay.has_passed_newest() and self._has_passed_following())

    def _has_passed_following(self) -> bool:
        following = self._replay.work_after(self._entry)
        return following is None or self._replay.has_passed(following)


class HeldSave(NamedTuple):
    """A value that differs from the recorded one, and is only in memory."""

    catch_up: CatchUp
    write: Callable[[], Operation[None]]
