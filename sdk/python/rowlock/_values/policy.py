"""Decides whether a value that would not arrive as it was sent is accepted, logged or refused."""

from __future__ import annotations

import logging
import os
from collections.abc import Hashable

from rowlock._values.compare import Difference, Effect

log = logging.getLogger("rowlock")


class Policy:
    """Applies the rules to differences, and remembers which of them it has logged."""

    def __init__(self) -> None:
        self._logged: set[Hashable] = set()

    def check(self, difference: Difference) -> None:
        """Raise ValueError if data would be lost, or if the value would change while ROWLOCK_STRICT_VALUES is set."""
        if difference.effect is Effect.LOST or (difference.effect is Effect.CHANGED and _is_strict()):
            raise ValueError(difference.message)

    def warn(self, key: Hashable, subject: str, difference: Difference) -> None:
        """Log a difference once for each key, unless the value arrives equal. There must be a bounded number of keys."""
        if difference.effect > Effect.EQUAL and key not in self._logged:
            self._logged.add(key)
            log.warning("%s: %s", subject, difference.message)


def _is_strict() -> bool:
    return os.environ.get("ROWLOCK_STRICT_VALUES", "") in ("1", "true")
