"""Logs a problem that recurs with every call only once."""

from __future__ import annotations

import logging
from collections.abc import Hashable

log = logging.getLogger("rowlock")


class Warnings:
    """Remembers which warnings it has logged."""

    def __init__(self) -> None:
        self._logged: set[Hashable] = set()

    def warn(self, key: Hashable, message: str) -> None:
        """Log a message once for each key. There must be a bounded number of keys."""
        if key not in self._logged:
            self._logged.add(key)
            log.warning("%s", message)
