"""Django integration. Add "rowlock.django" to INSTALLED_APPS for the management commands."""

from __future__ import annotations

import contextvars
from typing import Any

from django.apps import apps as registry  # `apps` is also a submodule of this package
from django.conf import settings
from django.db import transaction
from django.utils.module_loading import module_has_submodule

from rowlock._declaration import declared
from rowlock.client import default_client
from rowlock.discovery import discover
from rowlock.options import NewTask
from rowlock.tasks import Task, defined


def autodiscover() -> list[Task[..., Any, Any]]:
    """Import the `tasks` module of every installed app and the modules in ROWLOCK_IMPORTS, and return their Rowlock tasks."""
    modules = [f"{app.name}.tasks" for app in registry.get_app_configs() if module_has_submodule(app.module, "tasks")]
    return discover(*modules, *getattr(settings, "ROWLOCK_IMPORTS", ()))


def enqueue_on_commit(task: NewTask, *, using: str | None = None) -> None:
    """Enqueue a task when the current transaction commits, or now if there is none. Hooks see the caller's context variables.

    The task is lost if the process dies right after the commit. `rowlock.outbox` closes that gap.
    """
    context = contextvars.copy_context()
    client = declared(defined[task.kind]).client if task.kind in defined else None
    transaction.on_commit(lambda: context.run((client or default_client()).enqueue, task), using=using)
