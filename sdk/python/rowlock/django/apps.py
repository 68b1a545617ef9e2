"""The Django app that provides the management commands and the ROWLOCK_EAGER setting."""

from contextlib import ExitStack
from typing import Any

from django.apps import AppConfig
from django.core.signals import setting_changed

from rowlock import _switches
from rowlock.client import Client, use_client

_overrides: list[ExitStack] = []


def _follow_override(*, setting: str, enter: bool, **_: Any) -> None:
    """Replace the default client and the eager tasks while `override_settings` changes ROWLOCK_EAGER."""
    if setting == "ROWLOCK_EAGER" and enter:
        from rowlock import _eager

        _overrides.append(ExitStack())
        _overrides[-1].enter_context(_eager.isolated())
    elif setting == "ROWLOCK_EAGER" and _overrides:
        _overrides.pop().close()


class RowlockConfig(AppConfig):
    """Names the app `rowlock`; the default label would be `django`."""

    name = "rowlock.django"
    label = "rowlock"

    def ready(self) -> None:
        """Apply ROWLOCK_EAGER, also if the settings module has installed a client."""
        setting_changed.connect(_follow_override)
        if _switches.is_on("ROWLOCK_EAGER"):
            use_client(Client(eager=True))
