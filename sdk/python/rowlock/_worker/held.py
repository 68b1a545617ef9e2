"""The leases that a session holds."""

from __future__ import annotations

import threading
from collections.abc import Iterable
from typing import NamedTuple

from rowlock._worker.heartbeat_process import HeartbeatProcess
from rowlock._worker.lease import Lease


class Progress(NamedTuple):
    """What a handler has last reported."""

    percent: int
    message: str


class Held:
    """The leases that heartbeats must list, with their unsent progress. Safe in any thread.

    Invariants:
    - A lease is here from its arrival until the servers have answered its outcome, or it is revoked.
    - Only a lease that is here has progress.
    - Leases are compared by identity, because a later one may have the same token.
    """

    def __init__(self, helper: HeartbeatProcess | None) -> None:
        self._helper = helper
        self._lock = threading.Lock()  # guards the fields below
        self._leases: dict[str, Lease] = {}  # by token
        self._progress: dict[str, Progress] = {}  # by token

    def __len__(self) -> int:
        return len(self._leases)

    def __contains__(self, lease: Lease) -> bool:
        return self._leases.get(lease.token) is lease

    @property
    def has_progress(self) -> bool:
        """Whether any progress waits for a heartbeat."""
        return bool(self._progress)

    def all(self) -> list[Lease]:
        """Return the leases."""
        with self._lock:
            return list(self._leases.values())

    def add(self, leases: Iterable[Lease]) -> list[Lease]:
        """Add new leases, and return the earlier ones whose tokens they have taken."""
        displaced = []
        with self._lock:
            for lease in leases:
                if (earlier := self._leases.get(lease.token)) is not None:
                    lease.reissued = True
                    displaced.append(earlier)
                    self._remove(earlier.token)
                self._leases[lease.token] = lease
        return displaced

    def drop(self, leases: Iterable[Lease]) -> None:
        """Remove those of the leases that are here."""
        with self._lock:
            for lease in leases:
                if self._leases.get(lease.token) is lease:
                    self._remove(lease.token)

    def _remove(self, token: str) -> None:
        del self._leases[token]
        self._progress.pop(token, None)
        if self._helper is not None:
            self._helper.drop(token)

    def set_progress(self, lease: Lease, progress: Progress) -> None:
        """Replace the unsent progress of a lease, if it is here."""
        with self._lock:
            if lease in self:
                self._progress[lease.token] = progress

    def for_heartbeat(self) -> tuple[dict[str, Lease], dict[str, Progress]]:
        """Return the leases and their progress by token. The progress then counts as sent."""
        with self._lock:
            progress = self._progress
            self._progress = {}
            return dict(self._leases), progress
