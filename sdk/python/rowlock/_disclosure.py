"""Decides what a worker with payload keys stores and logs of an exception.

The message of a stored error is not encrypted, and any exception can quote a payload. An exception is therefore reduced to its
class, unless its text was passed to `Permanent` or `RetryAfter`. The whole text is stored beside it, encrypted, as its detail.
All SDKs follow this rule.
"""

from __future__ import annotations

from base64 import b64decode, b64encode
from contextlib import suppress
from typing import TypeVar

from rowlock.errors import Permanent, RetryAfter
from rowlock.keyring import Codec, Keyring, header_of

E = TypeVar("E", bound=BaseException)

_DISCLOSED = "_rowlock_disclosed"
_DETAIL_SUBJECT = "error:attempt"  # it has no task ID, because an import can change that


def has_keys(codec: Codec, task_id: str) -> bool:
    """Report whether a codec encrypts with payload keys, itself or through a keyring. One that fails is assumed to."""
    if type(codec) is Keyring:
        return bool(codec.path)  # a file without keys is refused
    try:
        return bool(header_of(codec.encode(f"output:{task_id}", b"{}")))
    except Exception:
        return True


def detail_field(codec: Codec, text: str, disclosed: str) -> dict[str, str]:
    """Return the field of a failure that has its concealed text. It is left out if nothing is concealed, or the codec fails."""
    if text == disclosed:
        return {}
    try:
        return {"detail": b64encode(codec.encode(_DETAIL_SUBJECT, text.encode())).decode()}
    except Exception:  # the outcome matters more
        return {}


def read_detail(codec: Codec, field: str) -> str:
    """Reverse `detail_field`. Return an empty string if this codec cannot."""
    try:
        text = codec.decode(_DETAIL_SUBJECT, b64decode(field))
    except Exception:  # the rest of the task is still of use
        return ""
    return "" if header_of(text) else text.decode(errors="replace")


def disclosing(error: E, text: str) -> E:
    """Set the text to disclose for an exception, and return the exception."""
    vars(error)[_DISCLOSED] = text
    return error


def quoting(problem: str, detail: object) -> Permanent:
    """Return the error `problem: detail`, whose detail may quote a value and is not disclosed."""
    return disclosing(Permanent(f"{problem}: {detail}"), problem)


def text_of(e: BaseException) -> str:
    """Return the text that may be disclosed, or an empty string if only the class may."""
    with suppress(Exception):  # its own __str__ may fail
        if _DISCLOSED in vars(e):
            return str(vars(e)[_DISCLOSED])
        if isinstance(e, (Permanent, RetryAfter)) and all(isinstance(arg, str) for arg in e.args):
            return str(e)
    return ""


def class_of(e: BaseException) -> str:
    """Return the name of an exception's class, or of the one inside a `Permanent`."""
    if type(e) is Permanent:
        e = e.__cause__ or next((arg for arg in e.args if isinstance(arg, BaseException)), e)
    return type(e).__name__
