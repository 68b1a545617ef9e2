"""The worker of a Django project. Every worker process imports this module, which sets up Django and discovers the tasks."""

import django
from django.apps import apps

from rowlock._handlers import queues_of
from rowlock._worker.hosting import hosting
from rowlock.django import autodiscover
from rowlock.errors import InvalidError
from rowlock.worker import Worker


def _make_worker() -> Worker:
    if not apps.ready:
        django.setup()
    tasks = autodiscover()
    queues = set()
    if django.VERSION >= (6, 0):
        from django.tasks import task_backends

        from rowlock.django import backend

        tasks += backend.handlers()
        queues = {queue for b in task_backends.all() if isinstance(b, backend.RowlockBackend) for queue in b.queues}
    if not tasks:
        raise InvalidError("no tasks found: define them in the tasks.py of an installed app, or list modules in ROWLOCK_IMPORTS")
    return Worker(tasks, queues=sorted(queues | queues_of(tasks)))


worker = _make_worker()
hosting(worker).modules_from = "ROWLOCK_IMPORTS"
