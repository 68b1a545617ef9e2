"""The retry policy of a step.

While a step waits for a retry, its entry is failed, its error starts with `prefix`, and there is a sleep whose name ends in
`SUFFIX`. The write that records the value or the final failure removes the sleep. All SDKs use this form.
"""

from __future__ import annotations

import math
import random
import re
from collections.abc import Sequence
from dataclasses import dataclass

from rowlock import errors
from rowlock.errors import Duration
from rowlock.options import BackoffPolicy, _backoff

SUFFIX = " (retry)"
SHORTEST_DELAY, LONGEST_DELAY = 0.001, 100 * 365 * 86400.0


def prefix(attempt: int) -> str:
    """Return the start of the error of an attempt that will be retried."""
    return f"attempt {attempt} failed: "


def failures_in(recorded: str) -> int:
    """Return the number in the prefix of an error, or 0."""
    match = re.match(r"attempt (\d+) failed: ", recorded)
    return int(match[1]) if match else 0


@dataclass(frozen=True)
class Policy:
    """Decides whether and when a step runs again. The defaults are those of tasks."""

    max_attempts: int
    initial_seconds: float = 0.0
    maximum_seconds: float = 0.0
    multiplier: float = 0.0
    delays_seconds: Sequence[float] = ()

    def delay(self, attempt: int, error: Exception) -> float | None:
        """Return the seconds to wait after a failed attempt, or None if the failure is final."""
        if attempt >= self.max_attempts or isinstance(error, errors.Permanent):
            return None
        requested = error.delay if isinstance(error, errors.RetryAfter) else 0.0
        return min(max(self._backoff(attempt), requested, SHORTEST_DELAY), LONGEST_DELAY)

    def _backoff(self, failures: int) -> float:
        if self.delays_seconds:
            return self.delays_seconds[min(failures, len(self.delays_seconds)) - 1]
        try:
            grown = (self.initial_seconds or 1.0) * math.pow(self.multiplier or 2.0, failures - 1)
        except OverflowError:
            grown = math.inf
        return min(grown, self.maximum_seconds or 3600.0) * random.uniform(0.5, 1)


def policy(name: str, max_attempts: int | None, backoff: BackoffPolicy | Sequence[Duration] | None) -> Policy | None:
    """Validate the options of a step. Return None if it has no retries of its own."""
    if max_attempts is None and backoff is None:
        return None
    if not isinstance(max_attempts, int) or max_attempts < 1:
        raise errors.Permanent(f"step {name!r}: retries require max_attempts of at least 1")
    try:
        p = Policy(max_attempts, **_backoff(backoff or {}))
        durations = (p.initial_seconds, p.maximum_seconds, *p.delays_seconds)
        if (p.multiplier == 0 or p.multiplier >= 1) and all(d >= 0 for d in durations):
            return p
    except (errors.InvalidError, TypeError) as e:
        raise errors.Permanent(f"step {name!r}: invalid backoff: {e}") from None
    raise errors.Permanent(f"step {name!r}: a backoff requires a multiplier of at least 1, and durations that are not negative")


class AttemptError(Exception):
    """Carries the error of a step's function to the code that records it. Handlers never see it."""

    def __init__(self, error: Exception) -> None:
        self.error = error
