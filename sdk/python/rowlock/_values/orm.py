"""Handles the objects of SQLAlchemy, SQLModel and Django, without importing them.

A commit expires a SQLAlchemy row: its fields leave its `__dict__`, and are loaded again when they are read. Pydantic looks only at
`__dict__`, so it would encode such a row as `{}`.
"""

from __future__ import annotations

import dataclasses
import sys
from collections import deque
from collections.abc import Iterator, Mapping
from typing import Any

from rowlock._values import hints


class NotLoaded(ValueError):
    """A field of a row cannot be read, for example because its session is closed."""


def load(value: Any) -> None:
    """Read every declared field of the SQLAlchemy rows in a value, so that encoders see them."""
    if "sqlalchemy" not in sys.modules:
        return
    for row in _rows(value):
        for name in field_names(type(row)):
            try:
                getattr(row, name)
            except Exception as e:  # including those of the database driver
                raise NotLoaded(f"{type(row).__name__}.{name} cannot be loaded ({type(e).__name__})") from e


def relationships(model: Any) -> list[str]:
    """Return the relationships of a SQLModel row that may have related rows. They are not fields, so they arrive empty."""
    names = getattr(type(model), "__sqlmodel_relationships__", ()) if _is_row(model) else ()
    return [name for name in names if vars(model).get(name, vars(model)["_sa_instance_state"].has_identity)]


def advise(value: Any, error: BaseException) -> str:
    """Return the message with which a value is refused. If it contains an ORM object, the message says what to send instead."""
    row = next(_rows(value), None)
    return str(error) if row is None else f"{error}. {type(row).__name__} is an ORM object: send its primary key instead"


def _is_row(value: Any) -> bool:
    django = getattr(sys.modules.get("django.db.models"), "Model", ())
    return hasattr(type(value), "_sa_class_manager") or issubclass(type(value), django)


def field_names(cls: Any) -> list[str]:
    """Return the fields of a model, or none for another class."""
    if hints.is_pydantic(cls):
        return list(cls.model_fields)
    if hints.is_msgspec(cls):
        return list(cls.__struct_fields__)
    return [field.name for field in dataclasses.fields(cls)] if dataclasses.is_dataclass(cls) else []


def _rows(value: Any) -> Iterator[Any]:
    """Yield the ORM objects in a value, which may contain itself. It does not look inside them."""
    parts = [value]
    seen = {}
    while parts:
        part = parts.pop()
        if type(part) in hints.SCALARS or id(part) in seen:
            continue
        seen[id(part)] = part  # keeps it alive, so that its ID is not reused
        if _is_row(part):
            yield part
        elif isinstance(part, Mapping):
            parts += part.values()
        elif isinstance(part, (list, tuple, set, frozenset, deque)):
            parts += part
        elif hints.is_pydantic(type(part)):
            fields = type(part).model_fields
            parts += [item for name, item in vars(part).items() if name in fields and not fields[name].exclude]
            parts.append(part.__pydantic_extra__)
        else:
            parts += [getattr(part, name, None) for name in field_names(type(part))]
