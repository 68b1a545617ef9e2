"""Passes a program's decimal context to its handlers, whose other context variables start empty."""

from __future__ import annotations

import decimal
from collections.abc import Callable
from contextvars import Context

_INITIAL = decimal.Context(
    28, decimal.ROUND_HALF_EVEN, -999999, 999999, 1, 0, [], [decimal.InvalidOperation, decimal.DivisionByZero, decimal.Overflow]
)


def context_factory() -> Callable[[], Context]:
    """Return a function that creates contexts, each with its own copy of the caller's present decimal context."""
    decimals = decimal.getcontext().copy()
    decimals.clear_flags()
    if repr(decimals) == repr(_INITIAL):  # the program may have changed DefaultContext instead, which an empty context copies
        return Context

    def create() -> Context:
        context = Context()
        context.run(decimal.setcontext, decimals.copy())
        return context

    return create
