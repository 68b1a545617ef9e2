"""The configuration of the outbox app."""

from django.apps import AppConfig


class OutboxConfig(AppConfig):
    """Names the app `rowlock_outbox`, because a project may have its own app `outbox`."""

    name = "rowlock.django.outbox"
    label = "rowlock_outbox"
