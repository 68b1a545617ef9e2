"""Every name and parameter that the last release documented still exists. ROWLOCK_TEST_RELEASE=1 records the current ones."""

import importlib
import inspect
import os
import pkgutil
import re
import types
import unittest
from pathlib import Path

import rowlock
from tests.server import ROOT

RELEASED = Path(__file__).with_name("released-names.txt")


def is_ours(value):
    """Check the type without isinstance, which would evaluate Django's lazy settings."""
    return issubclass(type(value), (type, types.FunctionType)) and value.__module__.startswith("rowlock")


def describe(name, value):
    """Yield a name, then its parameters with their positions, or its members."""
    yield name
    if not is_ours(value):
        return
    if inspect.isfunction(value):
        for position, p in enumerate(inspect.signature(value).parameters.values()):
            if p.kind in (p.POSITIONAL_OR_KEYWORD, p.KEYWORD_ONLY):
                yield f"{name}({p.name})"
            if p.kind == p.POSITIONAL_OR_KEYWORD and position:
                yield f"{name}({p.name} at {position})"
        return
    for base in filter(is_ours, value.__mro__):
        for member in {*vars(base), *inspect.get_annotations(base)}:
            if member == "__init__" or not member.startswith("_"):
                yield from describe(f"{name}.{member}", getattr(value, member, None))


def public_names(reexported):
    """Yield the exports of the package, and the classes and functions of its public modules."""
    for name in rowlock.__all__:
        yield from describe(name, getattr(rowlock, name))
    for found in pkgutil.iter_modules(rowlock.__path__):
        if found.name.startswith("_"):
            continue
        try:
            module = importlib.import_module(f"rowlock.{found.name}")
        except ImportError:  # an optional dependency is missing; released names of the module are reported below
            continue
        for name, value in vars(module).items():
            if not name.startswith("_") and is_ours(value) and (reexported or value.__module__ == module.__name__):
                documented = found.name in ("testing", "keyring", "logs", "steps", "outbox", "django")
                yield from describe(f"{found.name}.{name}", value if documented else None)


def documented_names():
    """Return the public names of which every part occurs in the code of the manual or in an example."""
    pages = [*ROOT.glob("docs/guides/*.md"), *ROOT.glob("docs/reference/*.md"), *ROOT.glob("sdk/python/docs/*.md")]
    text = "\n".join(page.read_text() for page in [ROOT / "sdk/python/README.md", *pages])
    code = re.findall(r"```python.*?```|`[^`\n]+`", text, re.DOTALL)
    code += [example.read_text() for example in ROOT.glob("sdk/python/examples/**/*.py")]
    shown = set(re.findall(r"\w+", "\n".join(code))) - {"self"} | {"__init__", "at"}
    return {name for name in public_names(reexported=False) if shown.issuperset(re.findall(r"[A-Za-z_]\w*", name))}


class Released(unittest.TestCase):
    def test_names_still_exist(self):
        if os.environ.get("ROWLOCK_TEST_RELEASE"):
            RELEASED.write_text("\n".join(sorted(documented_names())) + "\n")
        released = set(RELEASED.read_text().splitlines())
        self.assertIn("Client.enqueue", released)
        self.assertEqual(sorted(released - set(public_names(reexported=True))), [])
