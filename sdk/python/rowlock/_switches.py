"""Process-wide switches, which are environment variables or Django settings of the same name."""

from __future__ import annotations

import os
import sys

from rowlock.errors import InvalidError

_VALUES = {"1": True, "true": True, "0": False, "false": False}


def is_on(name: str) -> bool:
    """Read a switch. The environment overrides the setting."""
    value = os.environ.get(name)
    if not value and (settings := getattr(sys.modules.get("django.conf"), "settings", None)) is not None and settings.configured:
        value = getattr(settings, name, None)
    if (on := _VALUES.get(str(value or 0).lower())) is None:
        raise InvalidError(f"{name} is {value!r}: expected 1, true, 0 or false")
    return on
