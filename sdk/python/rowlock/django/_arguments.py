"""Finds the arguments that the function of a Django task lacks, because the task comes from a newer version of the project."""

from __future__ import annotations

from typing import Any

from rowlock._values.hints import signature_of


def unknown(function: Any, args: list[Any], kwargs: dict[str, Any]) -> str:
    """Describe the arguments for which a function has no parameter, or return an empty string."""
    parameters = signature_of(function, follow_wrapped=False).parameters.values()
    positional = sum(p.kind in (p.POSITIONAL_ONLY, p.POSITIONAL_OR_KEYWORD) for p in parameters)
    if len(args) > positional and not any(p.kind is p.VAR_POSITIONAL for p in parameters):
        return f"at position {positional + 1}"
    if any(p.kind is p.VAR_KEYWORD for p in parameters):
        return ""
    return ", ".join(sorted(kwargs.keys() - {p.name for p in parameters}))


def is_refusal(error: TypeError, function: Any) -> bool:
    """Report whether Python has refused to call a function. Its body has then not started, so running it later repeats nothing."""
    return str(error).startswith(f"{getattr(function, '__qualname__', '')}() ")
