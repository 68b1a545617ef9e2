"""The definition of a schedule in the format of the API: how options and tasks change it, and how it is read."""

from __future__ import annotations

import copy
import re
from base64 import b64decode, b64encode
from collections.abc import Mapping
from typing import Any

from rowlock import _former_kinds, errors, keyring, options, records
from rowlock._api import owner_of
from rowlock._http import Message
from rowlock._origin import NO_ORIGIN, origin_of
from rowlock._values import compare
from rowlock.options import NewTask
from rowlock.records import ScheduleInfo

_PLACEHOLDERS = [name.encode() for name in (*compare.PLACEHOLDERS, "{{schedule}}")]

_FIELDS = {
    "in_zone": "spec.time_zone",
    "with_jitter": "spec.jitter_seconds",
    "starting_at": "spec.start_at",
    "ending_at": "spec.end_at",
    "on_misfire": "misfire.policy",
    "catch_up": "misfire.catch_up_ticks",
    "misfire_grace": "misfire.grace_seconds",
    "on_overlap": "overlap",
    "keep_ticks": "history_ticks",
    "end_after_runs": "max_runs",
    "end_after_failures": "max_failures",
    "succeed_within": "deadline_seconds",
    "start_paused": "paused",
}
"""The fields of a definition, by option."""

_TYPES_LABEL = "rowlock.types"
"""The start of the labels in which TypeScript stores where the payloads of a kind have dates, bigints and bytes."""

_is_exclusion = re.compile(r"\s*except\b", re.IGNORECASE).match


def expression(first: str, given: Mapping[str, Any]) -> str:
    """Combine the expressions, the dialect and the excluded dates into the API's lines."""
    also = given.get("also_at") or ()
    lines = "\n".join([first, *([also] if isinstance(also, str) else also)]).split("\n")
    if dialect := given.get("in_dialect"):
        lines = [line if _is_exclusion(line) else f"{dialect}: {line}" for line in lines if line.strip()]
    if dates := given.get("except_on"):
        lines.append("except " + (dates if isinstance(dates, str) else ", ".join(map(str, dates))))
    return "\n".join(lines)


def changed_expression(stored: str, changes: Mapping[str, Any]) -> str:
    """Return the lines of an expression after an update. Its times and its excluded dates change independently."""
    lines = stored.split("\n")
    times = "\n".join(line for line in lines if not _is_exclusion(line))
    changed = expression(changes.get("expression", times), changes)
    if "except_on" in changes or any(map(_is_exclusion, changed.split("\n"))):
        return changed
    return "\n".join([changed, *filter(_is_exclusion, lines)])


def with_options(definition: Message, given: Mapping[str, Any]) -> Message:
    """Return a definition with the fields of a schedule's options. None restores a field's default."""
    changed = definition | {"spec": dict(definition["spec"]), "misfire": dict(definition.get("misfire") or {})}
    for option in given.keys() & _FIELDS.keys():
        part, _, field = _FIELDS[option].rpartition(".")
        message = changed[part] if part else changed
        if given[option] is None:
            message.pop(field, None)
        elif field.endswith("_seconds"):
            message[field] = errors.seconds(given[option])
        elif field.endswith("_at"):
            message[field] = options.timestamp(given[option])
        else:
            message[field] = given[option]
    _align_misfire(changed["misfire"], given)
    return changed


def _align_misfire(misfire: Message, given: Mapping[str, Any]) -> None:
    """Make the policy follow the number of ticks to catch up, or the number follow the policy, if only one is given."""
    if "on_misfire" in given:
        if "catch_up" not in given and misfire.get("policy") != "catch_up":
            misfire.pop("catch_up_ticks", None)
    elif given.get("catch_up") is not None:
        misfire["policy"] = "catch_up"
    elif "catch_up" in given and misfire.get("policy") == "catch_up":
        del misfire["policy"]


def merge_task(stored: Message, task: NewTask, codec: keyring.Codec) -> Message:
    """Return a stored task with the kind and payload of another, and with the options that the other one has."""
    message = task.message(codec)
    if task.kind != stored["kind"]:
        stored = stored | {"labels": {name: value for name, value in _labels(stored).items() if not name.startswith(_TYPES_LABEL)}}
    changed = with_task_options(stored, options.without_none(task.options))
    if task.kind != stored["kind"] or origin_of(task) is not NO_ORIGIN:  # otherwise, the caller says nothing of aliases
        changed.pop(_former_kinds.FIELD, None)
    if changed.get("unique_key"):
        changed |= _former_kinds.field(origin_of(task).aliases)
    return changed | {"kind": task.kind, "payload": message.get("payload", "")}


def with_task_options(stored: Message, changes: Mapping[str, Any]) -> Message:
    """Return a stored task with some options changed. Labels are added to the stored ones."""
    message = NewTask(stored["kind"], None, options.merge({}, changes)).message(keyring.Keyring())
    if "queue" not in changes:
        del message["queue"]

    labels = _labels(stored)
    if changes.get("labels", {}) is None:
        labels = {name: value for name, value in labels.items() if name.startswith(_TYPES_LABEL)}

    replaced = {field for name, value in changes.items() for field in options.replaced_fields(name, value)}
    kept = {field: value for field, value in stored.items() if field not in replaced}
    return kept | message | {"labels": labels | message.get("labels", {})}


def _labels(task: Message) -> dict[str, str]:
    return task.get("labels") or {}


def templates(definition: Message) -> list[Message]:
    """Return the tasks of a definition in a fixed order. An absent task is empty."""
    workflow = definition.get("workflow") or {}
    batch = definition.get("batch") or {}
    single = [definition.get("task"), batch.get("on_success"), batch.get("on_death"), batch.get("on_complete")]
    return [task or {} for task in (*single, *workflow.get("tasks", ()), *batch.get("tasks", ()))]


def may_be_encoded(codec: keyring.Codec, definition: Message) -> bool:
    """Report whether a codec may have changed a payload of a definition."""
    if not isinstance(codec, keyring.Keyring):
        return True
    return any(keyring.header_of(b64decode(task.get("payload") or "")) for task in templates(definition))


def check_placeholders(codec: keyring.Codec, definition: Message) -> None:
    """Refuse a payload whose placeholders the servers cannot replace, because they see only its encoding."""
    for task in templates(definition):
        encoded = b64decode(task.get("payload") or "")
        plain = encoded and _plain(codec, task, encoded)
        for placeholder in _PLACEHOLDERS:
            if placeholder in plain and _plain(codec, task, encoded.replace(placeholder, b"0")) != plain.replace(placeholder, b"0"):
                raise errors.InvalidError(
                    f"the servers cannot expand {placeholder.decode()} in an encoded payload: "
                    "read current_task().nominal_at and .schedule in the handler"
                )


def _plain(codec: keyring.Codec, task: Message, encoded: bytes) -> bytes:
    """Return a decoded payload, which is empty if the codec cannot read it."""
    try:
        return codec.decode(f"payload:{task['kind']}", encoded)
    except Exception:  # codecs are the program's own
        return b""


def keep_encoding(codec: keyring.Codec, definition: Message, stored: Message) -> None:
    """Reuse the stored encoding of unchanged payloads. A random nonce would otherwise make every write a change."""
    for new, old in zip(templates(definition), templates(stored), strict=False):
        if new.get("payload") != old.get("payload") and _same_payload(codec, new, old):
            new["payload"] = old["payload"]


def _same_payload(codec: keyring.Codec, new: Message, old: Message) -> bool:
    """Report whether two tasks have the same payload before encoding, and the same encryption key."""
    a = b64decode(new.get("payload") or "")
    b = b64decode(old.get("payload") or "")
    if not a or not b or new["kind"] != old.get("kind") or keyring.header_of(a) != keyring.header_of(b):
        return False
    plain = _plain(codec, new, a)
    return bool(plain) and plain == _plain(codec, old, b)  # an unreadable payload is replaced


def read(codec: keyring.Codec, schedule: Message, *, listed: bool = False) -> ScheduleInfo:
    """Convert a schedule of the API, and decode its payloads. `listed` means that it is from a list."""
    schedule = schedule | {part: copy.deepcopy(schedule.get(part)) for part in ("task", "workflow", "batch")}
    for task in filter(None, templates(schedule)):
        task |= {name: "" for name in ("unique_mode", "on_parent_failure") if task.get(name, "").endswith("_default")}
        if listed:
            task |= {"payload": "", "unreadable": "a list omits payloads: read the schedule with get"}
        elif schedule.get("redacted"):
            task["unreadable"] = "the token lacks the reader role"
        elif task.get("payload"):
            task |= _decoded(codec, task)
    return records.read(ScheduleInfo, schedule | owner_of(schedule))


def _decoded(codec: keyring.Codec, task: Message) -> Message:
    try:
        plain = codec.decode(f"payload:{task['kind']}", b64decode(task["payload"]))
    except Exception as e:  # the rest of the schedule is still of use, and a write has already succeeded
        return {"payload": "", "unreadable": str(e) or type(e).__name__}
    return {"payload": b64encode(plain).decode()}
