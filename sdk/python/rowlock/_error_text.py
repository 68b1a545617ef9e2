"""The text that a failed attempt stores."""

from __future__ import annotations

import traceback
from pathlib import Path
from types import TracebackType

from rowlock import _disclosure, _text
from rowlock.errors import Permanent, RetryAfter

CLASS_PATH = "_rowlock_class_path"
"""An exception with this attribute is reported under that name. Django's task results need the full path of the class, and
Python's own traceback."""

MAX_ERROR = 4 << 10  # bytes
FRAMES = 8  # of a traceback

_PACKAGE = str(Path(__file__).parent)


def describe(error: BaseException, note: str = "") -> str:
    """Format an exception for the servers: `ValueError: no such account`, a note, and the innermost frames of the application."""
    shown = error
    if isinstance(error, Permanent) and not str(error) and error.__cause__ is not None:
        shown = error.__cause__  # raise Permanent from error

    class_path = vars(error).get(CLASS_PATH)
    headline = f"{class_path}: {_message_of(shown)}" if class_path else _headline(shown)
    lines = [_with_note(headline, note), *_frames(shown.__traceback__)]
    text = _text.truncate("\n".join(lines), MAX_ERROR)
    return _with_traceback(text, error) if class_path else text


def disclose(error: BaseException, note: str = "") -> str:
    """Like `describe`, for a worker with payload keys: `ValueError`, or the text that was passed to `Permanent`, and a note."""
    text = _disclosure.text_of(error)
    if class_path := vars(error).get(CLASS_PATH):
        text = f"{class_path}: {text}" if text else class_path
    text = text or _disclosure.class_of(error)
    return _text.truncate(_with_note(text, note), MAX_ERROR)


def _headline(error: BaseException) -> str:
    """Return an exception's class and message. The classes that only say how to treat a failure are left out."""
    message = _message_of(error)
    if not message:
        return type(error).__name__
    if isinstance(error, (Permanent, RetryAfter)):
        return message
    return f"{type(error).__name__}: {message}"


def _message_of(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:  # its own __str__ fails
        return "(str() of the exception failed)"


def _with_note(text: str, note: str) -> str:
    """Append a note, and cut the text so that the note survives the limit."""
    return f"{_text.truncate(text, MAX_ERROR // 2)}\n{note}" if note else text


def _frames(trace: TracebackType | None) -> list[str]:
    """Return a line for each of the application's innermost frames, innermost first."""
    frames = [frame for frame in traceback.extract_tb(trace) if not frame.filename.startswith(_PACKAGE)]
    return [f"  at {frame.name} ({Path(frame.filename).name}:{frame.lineno})" for frame in reversed(frames[-FRAMES:])]


def _with_traceback(text: str, error: BaseException) -> str:
    """Append as many of the last lines of Python's traceback as fit."""
    room = MAX_ERROR - len(text.encode()) - len("\n")
    tail = ""
    for line in reversed(traceback.format_exception(error)):
        line = _text.truncate(line, MAX_ERROR)
        room -= len(line.encode())
        if room < 0:
            break
        tail = line + tail
    return f"{text}\n{tail}" if tail else text
