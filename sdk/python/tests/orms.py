"""The outbox table under the commands of Django and Alembic, with real PostgreSQL."""

import os
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import psycopg

from rowlock import NewTask, outbox
from tests.postgres import Postgres
from tests.server import BINARY, ROOT

# The manual has shown this statement since 0.2.0.
RELEASED_TABLE = """CREATE TABLE rowlock_outbox (
  id       uuid PRIMARY KEY DEFAULT gen_random_uuid(),
  position bigserial UNIQUE,
  task     jsonb NOT NULL,
  sent_at  timestamptz,
  error    text,
  retry_at timestamptz,
  tries    integer NOT NULL DEFAULT 0
);"""

SETTINGS = """
import os
SECRET_KEY = "test"
INSTALLED_APPS = ["django.contrib.auth", "django.contrib.contenttypes", "rowlock.django", "rowlock.django.outbox", "shop"]
DATABASES = {
    "default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "USER": "app", "HOST": os.environ["PGHOST"]},
    "local": {"ENGINE": "django.db.backends.sqlite3", "NAME": "local.db"},
}
"""

OWN_MIGRATION = """
from django.db import migrations
from rowlock import outbox

class Migration(migrations.Migration):
    operations = [migrations.RunSQL(outbox.schema())]
"""

TESTS = """
from django.db import connection
from django.test import TransactionTestCase
from rowlock import NewTask, outbox
from rowlock.django.outbox.models import Row
from rowlock.testserver import Server

class Orders(TransactionTestCase):
    def test_1_leaves_a_row(self):
        outbox.enqueue(connection, NewTask("first", None, {"queue": "mail"}))
        self.assertEqual(Row.objects.get().task["kind"], "first")

    def test_2_delivers_only_its_own(self):
        outbox.enqueue(connection, NewTask("second", None, {"queue": "mail"}))
        with Server() as server:
            self.assertEqual(server.deliver_outbox("user=app dbname=test_postgres"), (1, 0))
"""

ALEMBIC_ENVIRONMENT = """
import sqlalchemy
from alembic import context
from models import Base

with sqlalchemy.create_engine("postgresql+psycopg://app@/postgres").begin() as connection:
    context.configure(connection, target_metadata=Base.metadata, compare_server_default=True, include_schemas=True)
    context.run_migrations()
"""

COLUMNS = """SELECT column_name, data_type, is_nullable, column_default FROM information_schema.columns
    WHERE table_name = 'rowlock_outbox' ORDER BY ordinal_position"""


class Project(unittest.TestCase):
    def setUp(self):
        database = Postgres()
        self.addCleanup(database.remove)
        self.db = self.enterContext(psycopg.connect(database.dsn, autocommit=True))
        self.dir = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.environment = os.environ | {"PYTHONPATH": str(ROOT / "sdk/python"), "ROWLOCK_BINARY": str(BINARY)}
        self.environment |= {"PGHOST": database.dir, "DJANGO_SETTINGS_MODULE": "settings", "PYTHONDONTWRITEBYTECODE": "1"}

    def write(self, name, text):
        (self.dir / name).parent.mkdir(parents=True, exist_ok=True)
        (self.dir / name).write_text(text)

    def python(self, *arguments):
        command = [sys.executable, "-m", *arguments]
        done = subprocess.run(command, cwd=self.dir, env=self.environment, capture_output=True, text=True, timeout=300)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def insert(self):
        outbox.enqueue(self.db, NewTask("receipt", None, {"queue": "mail"}))

    def rows(self):
        return self.db.execute("SELECT * FROM rowlock_outbox").fetchall()

    def assert_has_the_released_columns(self):
        self.insert()
        got = self.db.execute(COLUMNS).fetchall()
        self.db.execute(f"DROP TABLE rowlock_outbox; {RELEASED_TABLE}")
        self.assertEqual(got, self.db.execute(COLUMNS).fetchall())


class Django(Project):
    def setUp(self):
        super().setUp()
        self.write("settings.py", SETTINGS)
        self.write("shop/__init__.py", "")

    def test_migrate_creates_the_table(self):
        self.python("django", "check", "--database", "default", "--fail-level", "WARNING")
        self.python("django", "migrate")
        self.python("django", "makemigrations", "--check")
        self.assert_has_the_released_columns()

    def test_migrate_keeps_an_existing_table_in_both_directions(self):
        self.db.execute(RELEASED_TABLE)
        self.insert()
        before = self.rows()
        for target in ((), ("rowlock_outbox", "zero")):
            self.assertIn("rowlock_outbox.0001_initial... OK", self.python("django", "migrate", *target))
            self.assertEqual(self.rows(), before)

    def test_another_database_gets_no_table(self):
        self.python("django", "migrate", "--database", "local")
        self.assertNotIn("class RowlockOutbox", self.python("django", "inspectdb", "--database", "local"))

    def test_dumpdata_reads_the_table_only_where_it_exists(self):
        self.db.execute(RELEASED_TABLE)
        self.insert()
        for flags in ((), ("--all",)):
            self.assertIn("receipt", self.python("django", "dumpdata", "rowlock_outbox", *flags))
            self.assertEqual("[]", self.python("django", "dumpdata", "rowlock_outbox", "--database", "local", *flags).strip())

    def test_tests_do_not_share_rows(self):
        self.write("shop/migrations/__init__.py", "")
        self.write("shop/migrations/0001_outbox.py", OWN_MIGRATION)
        self.write("shop/tests.py", TESTS)
        for migrate in (True, False):
            self.write("settings.py", f"{SETTINGS}DATABASES['default']['TEST'] = {{'MIGRATE': {migrate}}}")
            self.assertIn("Ran 2 tests", self.python("django", "test", "--noinput"))


class Alembic(Project):
    def setUp(self):
        super().setUp()
        self.models, self.in_schema = re.findall(r"(?s)```python\n(.*?)```", (ROOT / "docs/guides/outbox-orms.md").read_text())
        self.write("models.py", self.models)
        self.python("alembic", "init", "migrations")
        self.write("migrations/env.py", ALEMBIC_ENVIRONMENT)

    def test_autogenerate_creates_the_table(self):
        self.python("alembic", "revision", "--autogenerate")
        self.python("alembic", "upgrade", "head")
        self.python("alembic", "check")
        self.assert_has_the_released_columns()

    def test_an_existing_table_has_no_difference(self):
        other = "shop." + "é" * 30
        self.db.execute(f"{RELEASED_TABLE} CREATE SCHEMA shop; {outbox.schema(other)}")
        metadata = "metadata = MetaData(naming_convention={'uq': 'uq_%(constraint_name)s'})"
        models = self.models.replace("pass", metadata)
        self.write("models.py", f"from sqlalchemy import MetaData\n{models}outbox.sqlalchemy_table(Base.metadata, {other!r})")
        self.assertIn("No new upgrade operations", self.python("alembic", "check"))

    def test_the_schema_of_the_metadata_applies(self):
        self.db.execute(f"{RELEASED_TABLE} CREATE SCHEMA pay; {outbox.schema('pay.rowlock_outbox')}")
        public = "outbox.sqlalchemy_table(Base.metadata, 'public.rowlock_outbox')"
        self.write("models.py", f"{self.in_schema}{public}")
        self.assertIn("No new upgrade operations", self.python("alembic", "check"))
        exec(self.in_schema, guide := {"__name__": __name__})
        guide["enqueue"](self.db, NewTask("receipt", None, {"queue": "mail"}))
        self.assertEqual(self.db.execute("SELECT count(*) FROM pay.rowlock_outbox").fetchone(), (1,))
