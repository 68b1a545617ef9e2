"""Names functions by their module, for the kinds of qualified tasks and for messages."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Any


def qualified(fn: Any) -> str:
    """Return `module.function`, which is also Celery's default name."""
    return f"{module_of(fn)}.{fn.__name__}"


def module_of(fn: Any) -> str:
    """Return the name under which a worker imports a function's module, even if that module runs as a script here."""
    name = str(getattr(fn, "__module__", ""))
    if name not in ("__main__", "__mp_main__"):
        return name
    module = sys.modules.get(name)
    if spec := getattr(module, "__spec__", None):
        return str(spec.name)
    if not (file := getattr(module, "__file__", None)):
        return name
    path = Path(file).absolute()
    parts = [path.stem]
    while (path := path.parent).name and (path / "__init__.py").exists():
        parts.insert(0, path.name)
    return ".".join(parts)


def path_of(fn: Any) -> str:
    """Return the full name of a function."""
    return f"{module_of(fn)}.{getattr(fn, '__qualname__', type(fn).__name__)}"


def is_same_function(old: Any, new: Any) -> bool:
    """Report whether two functions are the same, apart from a reload of their module."""
    path = path_of(old)
    is_unique = "<" not in path  # unlike those of closures and lambdas
    return old is new or (is_unique and path == path_of(new))
