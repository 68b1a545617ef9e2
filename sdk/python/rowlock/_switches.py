"""Process-wide switches, which are environment variables or Django settings of the same name."""

from __future__ import annotations

import os
import sys

from rowlock.errors import InvalidError

_VALUES = {"1": True, "true": True, "0": False, "false": False}


def is_on(name: str) -> bool:
    """Read a switch. The environment overrides the setting."""
    value = os.environ.get(name) or _django_setting(name) or "0"
    try:
        return _VALUES[str(value).lower()]
    except KeyError:
        raise InvalidError(f"{name} is {value!r}: expected 1, true, 0 or false") from None


def _django_setting(name: str) -> object:
    """Return a setting of a program that has configured Django, without importing Django."""
    settings = getattr(sys.modules.get("django.conf"), "settings", None)
    if settings is None or not settings.configured:
        return None
    return getattr(settings, name, None)
