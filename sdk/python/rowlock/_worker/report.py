"""Turns the outcome of an attempt into the fields of the API's `Outcome`."""

from __future__ import annotations

import dataclasses
import math
from base64 import b64encode
from typing import NamedTuple

from rowlock import _disclosure, _level, _text
from rowlock._attempt import encode_result
from rowlock._control import control
from rowlock._error_text import MAX_ERROR, describe, disclose
from rowlock._http import Message
from rowlock.keyring import Codec
from rowlock.outcome import FINISHED, Outcome
from rowlock.running import RunningTask

MAX_HOLD_REASON = 256  # bytes


class Report(NamedTuple):
    """An outcome as the servers get it."""

    end: Outcome
    """It differs from the handler's if that could not be encoded."""
    fields: Message
    disclosed: str = ""
    """The text that stands for the error, if the worker has payload keys."""


def of(running: RunningTask, end: Outcome, codec: Codec) -> Report:
    """Return the report of an attempt. An outcome that cannot be encoded becomes a failure."""
    try:
        return _encode(running, end, codec)
    except Exception as e:
        cause = f"{FINISHED}, but the codec failed on its result: " if end.state == "completed" else ""
        text = _text.truncate(cause + describe(e), MAX_ERROR)
        return _failure(running, Outcome("failed", error=text, exception=e, disclosed=cause + disclose(e)), codec)


def _encode(running: RunningTask, end: Outcome, codec: Codec) -> Report:
    match end.state:
        case "completed":
            return _completion(running, end, codec)
        case "suspended":
            return Report(end, {"suspended": end.suspension})
        case "released":
            return Report(end, {"released": True})
        case "snoozed":
            return _snooze(running, end)
        case "failed" | "permanent":
            return _failure(running, end, codec)


def _completion(running: RunningTask, end: Outcome, codec: Codec) -> Report:
    if not end.result:
        return Report(end, {"completed": ""})
    if end.result_types and _level.of_lease(control(running).lease) < _level.RESULT_TYPES:
        end = dataclasses.replace(end, result_types=b"")
    end = encode_result(running, codec, end)
    if end.state != "completed":
        return _failure(running, end, codec)

    fields = {"completed": b64encode(end.result).decode()}
    if end.result_types:
        fields["result_types"] = b64encode(end.result_types).decode()
    return Report(end, fields)


def _snooze(running: RunningTask, end: Outcome) -> Report:
    delay = _delay_of(end)
    fields: Message = {"snoozed_seconds": delay}
    if unreached := control(running).unreached:
        fields["unreached"] = unreached
    if end.hold_key and delay:
        fields["hold_key"] = {"reason": _text.truncate(end.hold_reason, MAX_HOLD_REASON)}
    return Report(end, fields)


def _failure(running: RunningTask, end: Outcome, codec: Codec) -> Report:
    failure = {"message": end.error, "permanent": end.state == "permanent", "retry_after_seconds": _delay_of(end)}
    if not _disclosure.has_keys(codec, running.id):
        return Report(end, {"failed": failure})

    failure["message"] = end.disclosed
    if _level.of_lease(control(running).lease) >= _level.ERROR_DETAIL:
        failure |= _disclosure.detail_field(codec, end.error, end.disclosed)
    return Report(end, {"failed": failure}, end.disclosed)


def _delay_of(end: Outcome) -> float:
    """Return the delay of a snooze or a retry, or raise ValueError if JSON cannot represent it."""
    if not math.isfinite(end.delay):
        problem = f"the delay must be finite, not {end.delay}"
        raise ValueError(f"{end.error}\n{problem}" if end.error else problem)
    return max(end.delay, 0.0)
