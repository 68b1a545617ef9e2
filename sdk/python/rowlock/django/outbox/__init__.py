"""The optional Django app that owns the outbox table. Add "rowlock.django.outbox" to INSTALLED_APPS."""
