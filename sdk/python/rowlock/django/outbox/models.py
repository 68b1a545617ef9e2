"""The model through which Django knows the outbox table, and empties it between tests."""

from django.db import models

from rowlock import outbox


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

    class Meta:
        """Databases other than PostgreSQL get no table."""

        db_table = outbox.TABLE
        default_permissions = ()
        required_db_vendor = "postgresql"
