"""Lets tests patch the methods of an object that outlives them."""

from __future__ import annotations

import inspect
from typing import TYPE_CHECKING


class Patchable:
    """Undoing the patch of a method leaves no attribute on the instance, where it would hide a later patch of the class."""

    if not TYPE_CHECKING:  # type checkers would accept an assignment to any name

        def __setattr__(self, name: str, value: object) -> None:
            super().__setattr__(name, value)
            # pytest's monkeypatch undoes a patch by assigning the bound method.
            if inspect.ismethod(value) and value.__self__ is self and value.__func__ is getattr(type(self), name, None):
                del vars(self)[name]

        def __delattr__(self, name: str) -> None:
            # unittest.mock deletes its patch, which the end of a test block may already have removed.
            is_original = name not in vars(self) and callable(getattr(type(self), name, None))
            if not is_original:
                super().__delattr__(name)
