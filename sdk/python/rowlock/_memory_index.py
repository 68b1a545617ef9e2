"""Finds the tasks that are ready or due in the model of the servers, without looking at the others."""

from __future__ import annotations

import heapq
import math
from bisect import bisect_left, insort
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator

from rowlock._memory_task import SingletonKey, Stored, in_order, keep_if

_Rank = tuple[int, int, int]


class Timers:
    """Has at most one time for each task. `time_of` returns it, or infinity, and is asked again after `note`."""

    def __init__(self, time_of: Callable[[Stored], float]) -> None:
        self._time_of = time_of
        self._changed: set[Stored] = set()
        self._times: dict[Stored, float] = {}
        self._heap: list[tuple[float, int, Stored]] = []  # an item is obsolete unless its time is in `_times`

    def note(self, t: Stored) -> None:
        """Record that a task's time may have changed."""
        self._changed.add(t)

    def take(self, now: float) -> list[Stored]:
        """Return the tasks whose times have come, in order."""
        while self._changed:
            t = self._changed.pop()
            before = self._times.pop(t, None)
            if (at := self._time_of(t)) < math.inf:
                self._times[t] = at
            if at not in (before, math.inf):
                heapq.heappush(self._heap, (at, t.number, t))
        due = []
        while self._heap and self._heap[0][0] <= now:
            at, _, t = heapq.heappop(self._heap)
            if self._times.get(t) == at:
                del self._times[t]
                due.append(t)
        self._changed.update(due)
        return in_order(due)

    def earliest(self, wanted: Callable[[Stored], float], limit: float = math.inf) -> float:
        """Return the least of `limit` and of `wanted` for all tasks. A task's `wanted` must not precede its time."""
        self.take(-math.inf)
        while self._heap and self._heap[0][0] < limit:
            at, _, t = heapq.heappop(self._heap)
            if self._times.get(t) == at:
                del self._times[t]
                self._changed.add(t)
                limit = min(limit, wanted(t))
        return limit


class Ready:
    """The pending tasks for which `includes` is true. They run in rounds.

    A round has the tasks that are pending at its start, by priority. Within a priority, the fair keys take turns. An ordered task
    that waits for its key keeps its turn, but is not looked at again until it is the first of that key. So does a task
    that is held, until its hold ends. `hold_end` returns that time, or 0.
    """

    def __init__(self, tasks: Iterable[Stored], includes: Callable[[Stored], bool], hold_end: Callable[[Stored], float]) -> None:
        self.includes = includes
        self._candidates: set[Stored] = set()  # of the latest round, except those that wait for their keys or are held
        self._hold_end = hold_end
        self._held: list[tuple[float, int, Stored]] = []  # a heap; after `_wake`, its first item is not obsolete
        self._held_keys: defaultdict[str, set[Stored]] = defaultdict(set)  # includes the same tasks, by fair key
        self._lifted: list[Stored] = []
        self._changed = set(tasks)
        self._changed_keys: set[SingletonKey] = set()
        self._lanes: defaultdict[tuple[int, str], list[int]] = defaultdict(list)  # sorted numbers, by priority and fair key
        self._lane_of: dict[Stored, tuple[int, str]] = {}

    def note(self, t: Stored) -> None:
        """Record a change of any task."""
        self._changed.add(t)
        if t.key:
            self._changed_keys.add(t.key)

    def note_lift(self, fair_key: str | None) -> None:
        """Record that a hold was lifted from a fair key or, without one, from any tasks."""
        for key in list(self._held_keys) if fair_key is None else [fair_key]:
            self._lifted += self._held_keys.pop(key, ())

    def next_hold_end(self) -> float:
        """Return when a hold next ends for one of the tasks of a round that has yielded none, or infinity."""
        ends = [self._hold_end(t) for t in self._candidates] + [end for end, _, _ in self._held[:1]]
        return min(filter(None, ends), default=math.inf)

    def round(self) -> Iterator[Stored]:
        """Yield the tasks of the next round that are still pending and not held, and whose singleton keys let them start."""
        self._update_lanes()
        self._wake()
        turns = [(self._rank(t), t) for t in self._candidates]
        heapq.heapify(turns)
        while turns:
            rank, t = heapq.heappop(turns)
            is_next = t.state == "pending" and t.first_of_key() is t
            if is_next and self._hold_end(t):
                self._set_aside(t)
            elif is_next:
                yield t
            elif t.message.get("ordered"):
                self._candidates.discard(t)
            for woken in self._wake():
                if self._rank(woken) > rank:
                    heapq.heappush(turns, (self._rank(woken), woken))

    def _set_aside(self, t: Stored) -> None:
        self._candidates.discard(t)
        heapq.heappush(self._held, (self._hold_end(t), t.number, t))
        self._held_keys[t.message.get("fair_key", "")].add(t)

    def _is_held_until(self, end: float, t: Stored) -> bool:
        return t in self._lane_of and t.state == "pending" and t.first_of_key() is t and self._hold_end(t) == end

    def _update_lanes(self) -> None:
        changed = self._changed
        self._changed = set()
        for t in in_order(changed):
            if lane := self._lane_of.pop(t, None):
                del self._lanes[lane][bisect_left(self._lanes[lane], t.number)]
            is_ready = self.includes(t) and t.state == "pending"
            keep_if(self._candidates, t, is_ready)
            if is_ready:
                lane = self._lane_of[t] = t.message.get("priority", 5), t.message.get("fair_key", "")
                insort(self._lanes[lane], t.number)
        self._candidates = set(self._candidates)  # a set does not shrink, so iterating would take as long as at its largest

    def _wake(self) -> list[Stored]:
        """Make the tasks that have become the first of their keys, or may no longer be held, candidates again. Return them."""
        found = {*self._lifted, *(key.first() for key in self._changed_keys)}
        self._lifted.clear()
        self._changed_keys.clear()
        while self._held and not self._is_held_until(self._held[0][0], self._held[0][2]):
            found.add(heapq.heappop(self._held)[2])
        woken = [t for t in found if t and t in self._lane_of and t not in self._candidates]
        self._candidates.update(woken)
        return woken

    def _rank(self, t: Stored) -> _Rank:
        lane = self._lane_of[t]
        return -lane[0], bisect_left(self._lanes[lane], t.number), t.number
