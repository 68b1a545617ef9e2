"""Creates the outbox table, or adopts an existing one with its rows."""

from typing import Any

from django.db import migrations, models

from rowlock import outbox


class CreateOrAdopt(migrations.CreateModel):
    """Creates the model's table with the outbox's own statement, which leaves an existing table unchanged."""

    def database_forwards(self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any) -> None:
        """Create the table if it does not exist."""
        if self.allow_migrate_model(schema_editor.connection.alias, to_state.apps.get_model(app_label, self.name)):
            schema_editor.execute(outbox.schema())

    def database_backwards(self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any) -> None:
        """Keep the table: it may be older than this migration, and its rows are committed tasks."""


class Migration(migrations.Migration):
    """The first migration."""

    initial = True
    operations = (
        CreateOrAdopt(
            name="Row",
            fields=[
                (
                    "id",
                    models.UUIDField(
                        unique=True, db_default=models.Func(function="gen_random_uuid", output_field=models.UUIDField())
                    ),
                ),
                ("position", models.BigAutoField(primary_key=True, serialize=False)),
                ("task", models.JSONField()),
                ("sent_at", models.DateTimeField(null=True)),
                ("error", models.TextField(null=True)),
                ("retry_at", models.DateTimeField(null=True)),
                ("tries", models.IntegerField(db_default=0)),
            ],
            options={
                "base_manager_name": "objects",
                "db_table": "rowlock_outbox",
                "default_permissions": (),
                "required_db_vendor": "postgresql",
            },
        ),
    )
