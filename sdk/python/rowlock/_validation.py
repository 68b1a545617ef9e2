"""The servers' rules for a valid request, which the outbox and `rowlock.testing` apply without a server.

Tests compare the rules with those of a server.
"""

from __future__ import annotations

import json
import re
from base64 import b64decode
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from graphlib import CycleError, TopologicalSorter
from typing import Any

from rowlock.errors import Duration, InvalidError, seconds

CALLBACKS = ("on_success", "on_death", "on_complete")
_NO_ID = "0" * 13
_MAX_COST = 1_000_000
_MESSAGES = (
    "workflow",
    "batch",
    "spec",
    "misfire",
    "tasks",
    "child",
    "task",
    "target",
    "keys",
    "backoff",
    "dependencies",
    "on_failure",
    *CALLBACKS,
)

# The values of a field in any message: a regular expression, or a type with the least and the largest size or number. A missing
# or zero value selects the default.
_NAME = r"(?a)[^\W_][\w.-]{0,127}"
_YEARS = 100 * 365 * 86400
_VALUES: dict[str, str | tuple[type, int, int]] = {
    "queue": _NAME,
    "ref": _NAME,
    "schedule_name": _NAME,
    "unique_mode": "unique_default|reject|return|replace|debounce",
    "overlap": "skip|allow|queue_one|replace_waiting|terminate|cancel",
    "policy": "fire_once|skip|catch_up",
    "request_id": (str, 0, 64),
    "hold_reason": (str, 0, 256),
    "keys": (list, 1, 1000),
    "max_running": (int, 0, 2**32 - 1),
    "kind": (str, 0, 128),
    "unique_key": (str, 0, 256),
    "fair_key": (str, 0, 128),
    "singleton_key": (str, 0, 256),
    "sticky_key": (str, 0, 256),
    "trace_context": (str, 0, 512),
    "message_id": (str, 0, 256),
    "name": (str, 0, 128),
    "signal_name": (str, 1, 256),
    "label_key": (str, 1, 63),
    "label_value": (str, 0, 256),
    "payload": (bytes, 0, 1 << 20),
    "callback_payload": (bytes, 0, 16 << 10),
    "labels": (dict, 0, 32),
    "require": (dict, 0, 32),
    "dependencies": (list, 0, 100),
    "delays_seconds": (list, 0, 50),
    "tasks": (list, 1, 1000),
    "ids": (list, 1, 1000),
    "priority": (int, 0, 9),
    "max_attempts": (int, 1, 10_000),
    "max_worker_deaths": (int, 1, 100),
    "multiplier": (float, 1, 1000),
    "history_ticks": (int, 1, 1000),
    "catch_up_ticks": (int, 1, 1000),
    "max_runs": (int, 1, 2**32 - 1),
    "max_failures": (int, 1, 2**32 - 1),
    "jitter_seconds": (float, 0, 86400),
    "deadline_seconds": (float, 1, _YEARS),
    "start_on_parent_failure": "dead_letter",
    "misfire_grace": (float, 1, _YEARS),
    "idle_timeout_seconds": (float, 1, 366 * 86400),
}

# By route or field: the fields that are not allowed anywhere inside it, and those that have the values of another name there.
_ALONE = {"dependencies": "", "on_parent_failure": ""}
_INSIDE: dict[str, dict[str, str]] = {
    "POST /v1/tasks": {"ref": ""},
    "POST /v1/tasks:signal": {"name": "signal_name"},
    "PUT /v1/schedules": {"run_at": "", "batch_id": "", "task_id": ""},
    "POST /v1/queues": {"reason": "hold_reason"},
    "task": _ALONE,
    "batch": {"dependencies": ""},
    "start": _ALONE | {"on_parent_failure": "start_on_parent_failure"},
    "misfire": {"grace_seconds": "misfire_grace"},
    **{name: _ALONE | {"batch_id": "", "payload": "callback_payload"} for name in CALLBACKS},
}


def enforce(*rules: tuple[object, str]) -> None:
    """Raise InvalidError for the first rule that is broken. A rule is a condition and a message."""
    for is_broken, text in rules:
        if is_broken:
            raise InvalidError(text, status="INVALID_ARGUMENT", reason="invalid")


def check_id(text: str) -> None:
    """Raise InvalidError unless a text has the form of the ID of a task, workflow or batch."""
    enforce((not re.fullmatch(r"(?ai)[0-9A-FILO][0-9A-TV-Z]{12}", text), f"{text!r} is not an ID"))


def canonical_id(text: str) -> str:
    """Return an ID as the servers write it. They also accept lower case, O for 0, and I or L for 1."""
    return text.upper().translate(str.maketrans("OIL", "011"))


def check_value(field: str, value: Any) -> None:
    """Raise InvalidError if a value has the wrong type or size for its field."""
    rule = _VALUES.get(field, (float, 0, _YEARS))
    if isinstance(rule, str):
        enforce((not isinstance(value, str) or not re.fullmatch(rule, value), f"{field} {value!r} does not match {rule}"))
        return
    kind, least, most = rule
    if kind in (int, float):
        is_number = re.fullmatch(r'"?-?\d+(\.\d+)?(e[+-]\d+)?"?', json.dumps(value, default=repr)) and (
            kind is float or float(value) % 1 == 0
        )
        enforce((not is_number or not least <= float(value) <= most, f"{field} must be {least} to {most:,}, not {value!r}"))
        return
    value = b64decode(value) if kind is bytes else value
    enforce((not isinstance(value, kind), f"{field} must be a {kind.__name__}, not {value!r:.100}"))
    if kind is str:
        is_word = field not in ("request_id", "message_id", "name")
        enforce((is_word and re.search(r"[\0-\x1f\x7f-\x9f]", value), f"{field} has a control character"))
        value = value.encode()
    enforce((not least <= len(value) <= most, f"the size of {field} must be {least} to {most:,}, not {len(value):,}"))


def valid_cost(cost: Any) -> int:
    """Return the option `cost`, or raise InvalidError. Unlike for other options, 0 is not the default."""
    is_number = isinstance(cost, (int, float)) and not isinstance(cost, bool)
    is_valid = is_number and 1 <= cost <= _MAX_COST and cost % 1 == 0
    enforce((not is_valid, f"cost must be an integer from 1 to {_MAX_COST:,}, not {cost!r}"))
    return int(cost)


def give_up_seconds(period: Duration) -> float:
    """Return the option `give_up_after` in seconds, or raise InvalidError."""
    is_negative = isinstance(period, str) and period.startswith("-")
    is_valid = not is_negative and 0 < seconds(period) <= _YEARS
    enforce((not is_valid, f"give_up_after must be above 0 and at most 100 years, not {period!r}"))
    return seconds(period)


def validate(message: Mapping[str, Any], place: str = "task_options", outer: Mapping[str, str] = {}) -> None:
    """Raise InvalidError if the servers would refuse a message. `place` is its route, or the field that holds it."""
    inside = {**outer, **_INSIDE.get(place, {})}
    for name, value in message.items():
        if not value and not (name in ("tasks", "ids", "keys") or inside.get(name) == "signal_name"):
            continue
        enforce((not (field := inside.get(name, name)), f"{name} is not allowed in this request"))
        if field in _VALUES or name.endswith("_seconds"):
            check_value(field, value)
        if name in ("labels", "require"):
            for key, text in value.items():
                check_value("label_key", key)
                check_value("label_value", text)
        elif name in ("run_at", "start_at", "end_at"):
            enforce((time_of(value).timestamp() < 0, f"{name} must be between the years 1970 and 9999"))
        elif name in _MESSAGES:
            for one in value if isinstance(value, list) else [value]:
                validate(one, name, inside)
    if place in ("task_options", "tasks", "task", "start", *CALLBACKS):
        _check_task(message)
    elif place in ("POST /v1/workflows", "workflow", "batch"):
        _check_group(message["tasks"])


def time_of(text: str) -> datetime:
    """Parse a time of the API."""
    return datetime.fromisoformat(text.replace("Z", "+00:00"))


def _check_task(task: Mapping[str, Any]) -> None:
    check_value("queue", task.get("queue"))
    for kind in task.get("former_kinds", ()):
        check_value("kind", kind)
    delay = task.get("delay_seconds", 0)
    limit = task.get("debounce_max_seconds", 0)
    mode = task.get("unique_mode")
    window = task.get("unique_window_seconds")
    backoff = task.get("backoff") or {}
    parents = [d.get("task_id") or d.get("ref") for d in task.get("dependencies", ())]
    handler = task.get("on_failure")
    enforce(
        (handler and not handler.get("kind"), "on_failure.kind is required: the kind of the task that handles the failure"),
        (handler and handler.get("kind") == task.get("kind"), "on_failure.kind must differ from kind"),
        (0 < backoff.get("maximum_seconds", 0) < backoff.get("initial_seconds", 0), "backoff.maximum must not be below initial"),
        (any(not 0 <= d <= _YEARS for d in backoff.get("delays_seconds", ())), "backoff.delays_seconds must be 0 to 100 years"),
        (not all(parents) or len(set(parents)) < len(parents), "dependencies must name different tasks"),
        (delay and "run_at" in task, "delay_seconds and run_at are mutually exclusive"),
        (mode == "debounce" and not delay, "delay_seconds is required with unique_mode debounce"),
        (mode == "debounce" and window, "unique_window_seconds cannot be combined with unique_mode debounce"),
        (limit and mode != "debounce", "debounce_max_seconds requires unique_mode debounce"),
        (limit and limit < delay, "debounce_max_seconds must not be below delay_seconds"),
        (not task.get("unique_key") and (mode or window), "unique_key is required with unique_mode or unique_window_seconds"),
        (task.get("ordered") and not task.get("singleton_key"), "singleton_key is required with ordered"),
        (task.get("ordered") and task.get("sticky_key"), "ordered cannot be combined with sticky_key"),
    )


def _check_group(tasks: Sequence[Mapping[str, Any]]) -> None:
    """Check tasks that are enqueued atomically."""
    keys = [(t["queue"], t["unique_key"]) for t in tasks if t.get("unique_key")]
    graph = {t["ref"]: {d["ref"] for d in t.get("dependencies", ()) if "ref" in d} for t in tasks if "ref" in t}
    enforce(
        (len(set(keys)) < len(keys), "the tasks of a group cannot share a unique key"),
        (any(t.get("unique_mode") == "debounce" for t in tasks), "the tasks of a group cannot debounce"),
        (sum(len(b64decode(t.get("payload", ""))) for t in tasks) > 1 << 20, "the payloads of a group are limited to 1 MiB"),
        ("" in graph or any(refs - graph.keys() for refs in graph.values()), "a ref is empty, or is not a task in the graph"),
    )
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as e:
        enforce((True, f"the tasks {', '.join(e.args[1][1:])} wait for each other"))


def check_new_task(task: Mapping[str, Any]) -> None:
    """Raise InvalidError if the servers would refuse to enqueue a task outside a graph, whatever their state."""
    validate(_as_read(task))
    parents = task.get("dependencies", ())
    enforce(
        (any("ref" in p for p in parents), "the options after, after_failure and after_end apply only in a graph: use depends_on")
    )
    ids = [p["task_id"] for p in parents]
    for text in (*ids, task.get("batch_id") or _NO_ID):
        check_id(str(text))
    different = {canonical_id(text) for text in ids} - {_NO_ID}
    enforce((len(different) < len(ids), "dependencies must name different tasks"))


def _as_read(message: Mapping[str, Any]) -> dict[str, Any]:
    """Return a message as the servers read it: they accept numbers in strings and modes in any case, but only strings as text."""
    read = dict(message)
    for name, value in message.items():
        if name in ("backoff", "on_failure"):
            read[name] = _as_read(value)
        elif name == "unique_mode":
            read[name] = str(value).strip().lower() or "''"
        elif name in ("priority", "max_attempts", "max_worker_deaths", "multiplier"):
            enforce((not value and type(value) not in (int, float), f"{name} must be a number, not {value!r}"))
            if isinstance(value, str):
                with suppress(ValueError):
                    read[name] = float(value)
        elif name.endswith("_key") or name in ("kind", "trace_context", "batch_id"):
            enforce((not isinstance(value, str), f"{name} must be a str, not {value!r:.100}"))
    return read
