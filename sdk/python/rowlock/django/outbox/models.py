"""The model through which Django knows the outbox table, and empties it between tests."""

from typing import Any

from django.db import connections, models

from rowlock import outbox


class _Rows(models.QuerySet):
    def using(self, alias: str | None) -> Any:
        """Select no rows in a database that has no table. `dumpdata` queries every model, whatever vendor it requires."""
        rows = super().using(alias)
        return rows if connections[rows.db].vendor == "postgresql" else rows.none()


class Row(models.Model):
    """A task that waits for the relay, or that the relay has rejected."""

    # The table's primary key is `id`. Django supports a serial column only as a primary key, and both columns are unique.
    id = models.UUIDField(unique=True, db_default=models.Func(function="gen_random_uuid", output_field=models.UUIDField()))
    position = models.BigAutoField(primary_key=True)
    task = models.JSONField()
    sent_at = models.DateTimeField(null=True)
    error = models.TextField(null=True)
    retry_at = models.DateTimeField(null=True)
    tries = models.IntegerField(db_default=0)

    objects = _Rows.as_manager()

    class Meta:
        """Databases other than PostgreSQL get no table."""

        base_manager_name = "objects"  # for dumpdata --all
        db_table = outbox.TABLE
        default_permissions = ()
        required_db_vendor = "postgresql"
