"""Logs a problem that recurs with every call only once."""

from __future__ import annotations

import logging
from collections.abc import Callable, Hashable

log = logging.getLogger("rowlock")


class Warnings:
    """Remembers which warnings it has logged."""

    def __init__(self) -> None:
        self._logged: set[Hashable] = set()

    def warn(self, key: Hashable, message: str, detail: str = "", has_keys: Callable[[], bool] = bool) -> None:
        """Log a message once for each key, of which there must be few. `detail` may quote a value, so payload keys conceal it."""
        if key not in self._logged:
            self._logged.add(key)
            log.warning("%s", f"{message}: {detail}" if detail and not has_keys() else message)
