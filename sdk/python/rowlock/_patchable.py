"""Lets tests patch an object that outlives them."""

from __future__ import annotations

import inspect
from collections.abc import Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, NamedTuple

_LATE_UNDOS = "_late_undos"  # the attribute that holds an object's `_LateUndo`s, by the name that was patched


class _LateUndo(NamedTuple):
    """A patch that was still in place when its test block ended."""

    saved: object
    """The block's value, which the patch assigns when it is undone."""
    usual: object
    """The value to assign instead."""


class Patchable:
    """Undoing a patch restores an attribute's usual state, even after the test block has ended.

    A method leaves no attribute on the instance, where it would hide a later patch of the class.
    """

    if not TYPE_CHECKING:  # type checkers would accept an assignment to any name

        def __setattr__(self, name: str, value: object) -> None:
            undos = vars(self).get(_LATE_UNDOS, {})
            if name in undos and value is undos[name].saved:
                value = undos.pop(name).usual
            super().__setattr__(name, value)

            # pytest's monkeypatch undoes a patch by assigning the bound method.
            if inspect.ismethod(value) and value.__self__ is self and value.__func__ is getattr(type(self), name, None):
                del vars(self)[name]

        def __delattr__(self, name: str) -> None:
            # unittest.mock deletes its patch, which the end of a test block may already have removed.
            is_original = name not in vars(self) and callable(getattr(type(self), name, None))
            if not is_original:
                super().__delattr__(name)


@contextmanager
def resetting(target: Patchable, saved: dict[str, object]) -> Iterator[None]:
    """Make the undoing of open patches restore the values that the body sets. `saved` has the values that they replaced."""
    attributes = vars(target)
    earlier = {name: undo.saved for name, undo in take_late_undos(target).items()}
    yield
    attributes[_LATE_UNDOS] = {name: _LateUndo(value, attributes[name]) for name, value in (earlier | saved).items()}


def take_late_undos(target: Patchable) -> dict[str, _LateUndo]:
    """Stop waiting for patches to be undone, and return them."""
    undos: dict[str, _LateUndo] = vars(target).pop(_LATE_UNDOS, {})
    return undos
