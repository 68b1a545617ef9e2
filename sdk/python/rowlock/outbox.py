"""Enqueues tasks in a PostgreSQL transaction. The relay, `rowlock outbox`, moves committed rows to their queues.

    with connection.transaction():
        connection.execute("INSERT INTO orders (id) VALUES (%s)", [order])
        rowlock.outbox.enqueue(connection, send_receipt.new(order))

A task that the servers would refuse as invalid raises InvalidError before anything is inserted.

The client's codec is applied only to baggage: to encrypt payloads, give the keys to the relay.
"""

from __future__ import annotations

import contextvars
import json
import logging
import sys
from collections.abc import Iterable
from typing import Any

from rowlock import _hooks, _switches, _trace
from rowlock._validation import check_new_task
from rowlock.client import default_client
from rowlock.errors import InvalidError
from rowlock.keyring import Keyring
from rowlock.options import NewTask

log = logging.getLogger("rowlock")

TABLE = "rowlock_outbox"


def schema(table: str = TABLE) -> str:
    """Return the statement that creates the outbox table, for use in a migration."""
    return f"""CREATE TABLE IF NOT EXISTS {_quoted(table)} (
  id       uuid PRIMARY KEY DEFAULT gen_random_uuid(),
  position bigserial UNIQUE,
  task     jsonb NOT NULL,
  sent_at  timestamptz,
  error    text,
  retry_at timestamptz,
  tries    integer NOT NULL DEFAULT 0
);"""


def sqlalchemy_table(metadata: Any, table: str = TABLE) -> Any:
    """Add the outbox table to a SQLAlchemy `MetaData`, and return the `Table`. Alembic finds no difference from `schema(table)`.

    A name without a schema gets the metadata's schema. `enqueue` and the relay then need the table's `fullname`.
    SQLite can create the table, but `enqueue` refuses that database.
    """
    import sqlalchemy as sa
    from sqlalchemy.dialects import postgresql

    namespace, _, name = table.rpartition(".")

    def constraint(suffix: str) -> Any:
        """Return the name that PostgreSQL chooses, which has at most 63 bytes. It is exempt from naming conventions."""
        return sa.schema.conv(name.encode()[: 63 - len(suffix)].decode(errors="ignore") + suffix)

    declared = sa.Table(
        name,
        metadata,
        sa.Column("id", postgresql.UUID().with_variant(sa.Text(), "sqlite"), server_default=sa.text("gen_random_uuid()")),
        sa.Column("position", sa.BigInteger(), autoincrement=True),
        sa.Column("task", postgresql.JSONB().with_variant(sa.JSON(), "sqlite"), nullable=False),
        sa.Column("sent_at", sa.DateTime(timezone=True)),
        sa.Column("error", sa.Text()),
        sa.Column("retry_at", sa.DateTime(timezone=True)),
        sa.Column("tries", sa.Integer(), nullable=False, server_default=sa.text("0")),
        # SQLAlchemy creates a serial column only in a primary key. Alembic does not compare primary keys.
        sa.PrimaryKeyConstraint("id", "position", name=constraint("_pkey")),
        sa.UniqueConstraint("position", name=constraint("_position_key")),
        schema=namespace or None,
    )
    sa.event.listen(declared, "before_create", _before_create, propagate=True)
    sa.event.listen(declared, "after_create", _after_create, propagate=True)
    return declared


def _before_create(table: Any, connection: Any, **_: Any) -> None:
    """SQLite refuses a serial column in a composite key, and SQLAlchemy has no variants of a column."""
    table.c.position.autoincrement = connection.dialect.name != "sqlite"


def _after_create(table: Any, connection: Any, **_: Any) -> None:
    table.c.position.autoincrement = True


def enqueue(connection: Any, *tasks: NewTask, table: str = TABLE) -> None:
    """Insert tasks in the current transaction of a psycopg, Django or SQLAlchemy connection, or a SQLAlchemy session.

    The caller commits.
    """
    if hasattr(connection, "on_commit") and _switches.is_on("ROWLOCK_EAGER"):
        for task in tasks:
            check_new_task(_checked(task).message(Keyring()))
        context = contextvars.copy_context()
        connection.on_commit(lambda: context.run(default_client().enqueue_many, tasks))
    elif _is(connection, "orm", "Session", "scoped_session"):
        _supported(connection.connection()).execute(_clause(tasks, table))
    elif _is(connection, "engine", "Connection"):
        _supported(connection).execute(_clause(tasks, table))
    elif _is(connection, "ext.asyncio", "AsyncSession", "async_scoped_session", "AsyncConnection"):
        raise TypeError(f"{type(connection).__name__} is asynchronous: use await outbox.aenqueue(…)")
    else:
        _refuse_engine(connection)
        query, argument = statement(tasks, table=table)
        with _supported(connection).cursor() as cursor:
            cursor.execute(query, [argument])


async def aenqueue(connection: Any, *tasks: NewTask, table: str = TABLE) -> None:
    """Insert tasks in the current transaction of a psycopg or SQLAlchemy `AsyncConnection`, or an `AsyncSession`.

    The caller commits.
    """
    if _is(connection, "ext.asyncio", "AsyncSession", "async_scoped_session"):
        await _supported(await connection.connection()).execute(_clause(tasks, table))
    elif _is(connection, "ext.asyncio", "AsyncConnection"):
        await _supported(connection).execute(_clause(tasks, table))
    elif _is(connection, "orm", "Session", "scoped_session") or _is(connection, "engine", "Connection"):
        raise TypeError(f"{type(connection).__name__} is synchronous: use outbox.enqueue(…)")
    else:
        _refuse_engine(connection)
        query, argument = statement(tasks, table=table)
        await connection.execute(query, [argument])


def _is(value: Any, module: str, *classes: str) -> bool:
    """Test for SQLAlchemy's classes without importing it: a program that has one of their objects has imported it."""
    loaded = sys.modules.get(f"sqlalchemy.{module}")
    return isinstance(value, tuple(getattr(loaded, name, ()) for name in classes))


def _refuse_engine(value: Any) -> None:
    if _is(value, "engine", "Engine") or _is(value, "ext.asyncio", "AsyncEngine"):
        raise TypeError("an engine has no transaction: pass the session or connection that writes your rows")


def _supported(connection: Any) -> Any:
    """Return the connection, unless its database is SQLite. Others may be compatible with PostgreSQL under another name."""
    of_django = getattr(connection, "vendor", None)
    of_sqlalchemy = getattr(getattr(connection, "dialect", None), "name", None)
    plain_class = getattr(sys.modules.get("sqlite3"), "Connection", ())
    if "sqlite" in (of_django, of_sqlalchemy) or isinstance(connection, plain_class):
        raise InvalidError("the outbox needs PostgreSQL, but this connection uses SQLite: enqueue the task after the commit")
    return connection


def _clause(tasks: Iterable[NewTask], table: str) -> Any:
    """Return the statement in SQLAlchemy's form, which works with all of its drivers."""
    query, argument = statement(tasks, table=table.replace(":", r"\:"), placeholder=":tasks")
    return sys.modules["sqlalchemy"].text(query).bindparams(tasks=argument)


def statement(tasks: Iterable[NewTask], *, table: str = TABLE, placeholder: str = "%s") -> tuple[str, str]:
    """Return the INSERT statement and its only parameter, for other drivers. `placeholder` is their syntax, such as `$1`."""
    if _switches.is_on("ROWLOCK_EAGER"):
        log.warning("eager mode runs outbox tasks only with a Django connection: these wait for the relay")
    name = _quoted(table).replace("%", "%%") if placeholder.startswith("%") else _quoted(table)
    query = f"INSERT INTO {name} (task) SELECT jsonb_array_elements(CAST(CAST({placeholder} AS text) AS jsonb))"
    return query, json.dumps([_row(task) for task in tasks])


def _checked(task: NewTask) -> NewTask:
    if not isinstance(task, NewTask):
        raise InvalidError(f"the outbox takes the result of a task's new() method, not {type(task).__name__}")
    _hooks.refuse_request_id(task, "in the outbox, where each row becomes one task")
    return task


def _row(task: NewTask) -> dict[str, Any]:
    task = _hooks.prepare(_checked(task), default_client().codec if _trace.headers() else None)
    row = task.message(Keyring())
    check_new_task(row)
    if "payload" in row:
        row["payload_base64"] = row.pop("payload")  # jsonb would reorder keys, rewrite numbers and reject NUL
    return row


def _quoted(table: str) -> str:
    return ".".join('"' + part.replace('"', '""') + '"' for part in table.split("."))
