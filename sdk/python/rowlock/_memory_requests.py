"""What `rowlock.testing` accepts. A field that is not listed is refused, so that a new option is never ignored silently.

A test compares the rules of validation with those of a server.
"""

from __future__ import annotations

import json
import re
from base64 import b64decode
from collections.abc import Mapping, Sequence
from datetime import datetime, timezone
from functools import cache
from graphlib import CycleError, TopologicalSorter
from typing import Any
from zoneinfo import available_timezones

from rowlock.errors import InvalidError, seconds

# Memory acts as one worker that has every label, never dies and retries at once, so require, sticky_key, max_worker_deaths and
# backoff are only stored.
_NEW_TASK = """queue kind payload priority delay_seconds run_at max_attempts max_worker_deaths timeout_seconds ttl_seconds
    unique_key unique_mode unique_window_seconds debounce_max_seconds fair_key labels trace_context backoff dependencies
    on_parent_failure singleton_key ordered require sticky_key ref batch_id added_by"""

_CALLBACKS = ("on_success", "on_death", "on_complete")
_NESTED = dict.fromkeys(("tasks", "start", "child", "task", *_CALLBACKS), _NEW_TASK) | {
    "backoff": "initial_seconds maximum_seconds multiplier delays_seconds",
    "dependencies": "task_id ref when",
    "writes": """task_id token kind name value error error_detail reopen seconds until revision child mailbox candidates keep
        backoff cancel confirm confirms_failures forget forget_prefix interrupt run stopped save_number""",
}

# Schedules fire only when they are triggered, so most of these are only stored. The servers ignore those from revision on.
SCHEDULE = """spec task workflow batch overlap paused dry_run misfire history_ticks max_runs max_failures deadline_seconds
    revision next_at next_due_at next_times queued_at live_task_ids created_at updated_at live_tasks runs failures ended
    live_workflow_ids live_batch_ids description health effective_deadline_seconds"""

# The values of a field in any message: a regular expression, or a type with the least and the largest size or number. A missing
# or zero value selects the default.
_NAME, _YEARS = r"(?a)[^\W_][\w.-]{0,127}", 100 * 365 * 86400
_VALUES: dict[str, str | tuple[type, int, int]] = {
    "queue": _NAME, "ref": _NAME, "schedule_name": _NAME, "unique_mode": "unique_default|reject|return|replace|debounce",
    "overlap": "skip|allow|queue_one|replace_waiting|terminate|cancel", "policy": "fire_once|skip|catch_up",
    "request_id": (str, 0, 64),
    "kind": (str, 0, 128), "unique_key": (str, 0, 256), "fair_key": (str, 0, 128), "singleton_key": (str, 0, 256),
    "sticky_key": (str, 0, 256), "trace_context": (str, 0, 512), "message_id": (str, 0, 256), "name": (str, 0, 128),
    "signal_name": (str, 1, 256), "label_key": (str, 1, 63), "label_value": (str, 0, 256), "payload": (bytes, 0, 1 << 20),
    "callback_payload": (bytes, 0, 16 << 10), "labels": (dict, 0, 32), "require": (dict, 0, 32), "dependencies": (list, 0, 100),
    "delays_seconds": (list, 0, 50), "tasks": (list, 1, 1000), "ids": (list, 1, 1000), "priority": (int, 0, 9),
    "max_attempts": (int, 1, 10_000), "max_worker_deaths": (int, 1, 100), "multiplier": (float, 1, 1000),
    "history_ticks": (int, 1, 1000), "catch_up_ticks": (int, 1, 1000), "max_runs": (int, 1, 2**32 - 1),
    "max_failures": (int, 1, 2**32 - 1), "jitter_seconds": (float, 0, 86400), "deadline_seconds": (float, 1, _YEARS),
    "start_on_parent_failure": "dead_letter", "misfire_grace": (float, 1, _YEARS), "idle_timeout_seconds": (float, 1, 366 * 86400),
}  # fmt: skip

# By route or field: the fields that are not allowed anywhere inside it, and those that have the values of another name there.
_ALONE = {"dependencies": "", "on_parent_failure": ""}
_INSIDE: dict[str, dict[str, str]] = {
    "POST /v1/tasks": {"ref": ""},
    "POST /v1/tasks:signal": {"name": "signal_name"},
    "PUT /v1/schedules": {"run_at": "", "batch_id": "", "task_id": ""},
    "task": _ALONE,
    "batch": {"dependencies": ""},
    "start": _ALONE | {"on_parent_failure": "start_on_parent_failure"},
    "misfire": {"grace_seconds": "misfire_grace"},
    **{name: _ALONE | {"batch_id": "", "payload": "callback_payload"} for name in _CALLBACKS},
}

# For each field of a cron expression: its range, the names of its values, and its other items.
_MONTHS = "january february march april may june july august september october november december".split()
_DAYS = "sunday monday tuesday wednesday thursday friday saturday".split()
_CRON_FIELDS: tuple[tuple[int, int, Sequence[str], str], ...] = (
    (0, 59, (), ""), (0, 59, (), ""), (0, 23, (), ""), (1, 31, (), r"lw?|l-0*([12]?[1-9]|[123]0)|0*([12]?[1-9]|[123]0|31)w"),
    (1, 12, _MONTHS, ""), (0, 7, _DAYS, r"[0-7](#[1-5l]|l)"), (1970, 2199, (), ""),
)  # fmt: skip


def unsupported(what: str) -> NotImplementedError:
    """Return the error for something that only a server does."""
    return NotImplementedError(
        f"{what} is not supported in memory: test it with a server ('rowlock dev'), or rowlock_server in pytest"
    )


def check_fields(message: Mapping[str, Any], accepted: str, route: str) -> None:
    """Raise an error if a message sets a field other than those in `accepted`, which are separated by white space."""
    names = accepted.split()
    for name, value in message.items():
        if not value:  # the default, as if it were absent
            continue
        if name not in names:
            raise unsupported(f"the field {name} of {route}")
        if name in _NESTED and value is not True:  # in a journal write, backoff is a flag
            for one in value if isinstance(value, list) else [value]:
                check_fields(one, _NESTED[name], route)


def _enforce(*rules: tuple[object, str]) -> None:
    for is_broken, text in rules:
        if is_broken:
            raise InvalidError(text, status="INVALID_ARGUMENT", reason="invalid")


def check_id(text: str) -> None:
    """Raise InvalidError unless a text has the form of the ID of a task, workflow or batch."""
    _enforce((not re.fullmatch(r"(?ai)[0-9A-FILO][0-9A-TV-Z]{12}", text), f"{text!r} is not an ID"))


def check_states(states: Sequence[str]) -> None:
    """Raise InvalidError if a list would mix finished tasks with others."""
    _enforce((len({s in ("completed", "cancelled") for s in states}) > 1, "states mixes completed or cancelled with other states"))


def _check_value(field: str, value: Any) -> None:
    rule = _VALUES.get(field, (float, 0, _YEARS))
    if isinstance(rule, str):
        _enforce((not isinstance(value, str) or not re.fullmatch(rule, value), f"{field} {value!r} does not match {rule}"))
        return
    kind, least, most = rule
    if kind in (int, float):
        is_number = re.fullmatch(r'"?-?\d+(\.\d+)?(e[+-]\d+)?"?', json.dumps(value, default=repr)) and (
            kind is float or float(value) % 1 == 0
        )
        _enforce((not is_number or not least <= float(value) <= most, f"{field} must be {least} to {most:,}, not {value!r}"))
        return
    value = b64decode(value) if kind is bytes else value
    _enforce((not isinstance(value, kind), f"{field} must be a {kind.__name__}, not {value!r:.100}"))
    if kind is str:
        is_word = field not in ("request_id", "message_id", "name")
        _enforce((is_word and re.search(r"[\0-\x1f\x7f-\x9f]", value), f"{field} has a control character"))
        value = value.encode()
    _enforce((not least <= len(value) <= most, f"the size of {field} must be {least} to {most:,}, not {len(value):,}"))


def validate(message: Mapping[str, Any], place: str = "task_options", outer: Mapping[str, str] = {}) -> None:
    """Raise InvalidError if the servers would refuse a message. `place` is its route, or the field that holds it."""
    inside = {**outer, **_INSIDE.get(place, {})}
    for name, value in message.items():
        if not value and not (name in ("tasks", "ids") or inside.get(name) == "signal_name"):
            continue
        _enforce((not (field := inside.get(name, name)), f"{name} is not allowed in this request"))
        if field in _VALUES or name.endswith("_seconds"):
            _check_value(field, value)
        if name in ("labels", "require"):
            for key, text in value.items():
                _check_value("label_key", key)
                _check_value("label_value", text)
        elif name in ("run_at", "start_at", "end_at"):
            _enforce((_time(value).timestamp() < 0, f"{name} must be between the years 1970 and 9999"))
        elif name in ("workflow", "batch", "spec", "misfire", *_NESTED) and name not in ("writes", "start"):
            for one in value if isinstance(value, list) else [value]:
                validate(one, name, inside)
    if place in ("task_options", "tasks", "task", "start", *_CALLBACKS):
        _check_task(message)
    elif place in ("POST /v1/workflows", "workflow", "batch"):
        _check_group(message["tasks"])


def _time(text: str) -> datetime:
    return datetime.fromisoformat(text.replace("Z", "+00:00"))


def _check_task(task: Mapping[str, Any]) -> None:
    _check_value("queue", task.get("queue"))
    delay, limit = task.get("delay_seconds", 0), task.get("debounce_max_seconds", 0)
    mode, window = task.get("unique_mode"), task.get("unique_window_seconds")
    backoff, parents = task.get("backoff") or {}, [d.get("task_id") or d.get("ref") for d in task.get("dependencies", ())]
    _enforce(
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
    _enforce(
        (len(set(keys)) < len(keys), "the tasks of a group cannot share a unique key"),
        (any(t.get("unique_mode") == "debounce" for t in tasks), "the tasks of a group cannot debounce"),
        (sum(len(b64decode(t.get("payload", ""))) for t in tasks) > 1 << 20, "the payloads of a group are limited to 1 MiB"),
        ("" in graph or any(refs - graph.keys() for refs in graph.values()), "a ref is empty, or is not a task in the graph"),
    )
    try:
        TopologicalSorter(graph).prepare()
    except CycleError as e:
        _enforce((True, f"the tasks {', '.join(e.args[1][1:])} wait for each other"))


@cache
def zones() -> dict[str, str]:
    """Return the names of the time zones by their lowercase forms, because the servers ignore case."""
    return {name.lower(): name for name in available_timezones() - {"localtime"}}


def validate_schedule(name: str, schedule: Mapping[str, Any]) -> None:
    """Raise InvalidError for the rules that only a schedule has."""
    _check_value("schedule_name", name)
    spec, misfire = schedule["spec"], schedule.get("misfire", {})
    lines, zone = re.split(r"\s*\n\s*", spec["expression"].strip()), spec.get("time_zone", "").strip().replace(" ", "_").lower()
    start = max(datetime.now(timezone.utc), _time(spec.get("start_at", "1970-01-01T00:00:00Z")))
    _enforce(
        (not all(map(_may_be_cron, lines)), f"{spec['expression']!r} is not a valid schedule"),
        # Some systems have no time zone database, or omit its older names.
        (zone and zone not in zones() and "us/eastern" in zones(), f"the time zone {spec.get('time_zone')!r} is unknown"),
        ("end_at" in spec and _time(spec["end_at"]) < start, "the schedule ends before its first tick"),
        ((misfire.get("policy") == "catch_up") != bool(misfire.get("catch_up_ticks")), "catch_up requires its number of ticks"),
    )


def _may_be_cron(line: str) -> bool:
    """Check the syntax of a line. Exclusions and other dialects are left to the servers."""
    if re.search(r"^except|^[A-Za-z]+\s*[:(]|\bH\b|(?i:^@((hour|dai|week|month|year|annual)ly|midnight)$)", line):
        return True
    if every := re.fullmatch(r"@every\s+(\d+[dw]|(?:\d+(?:\.\d+)?(?:ms|[hms]))+)", line):
        return (period := seconds(every[1])) % 1 == 0 and 1 <= period <= 366 * 86400
    written = re.sub("[\u2011\u2013\u2014\u2212]", "-", line.lower()).split()
    joined = re.sub(r" ?([,-]) ?| ?(/) ", r"\1\2", " ".join(written)).split()
    fields = joined if len(joined) >= 5 else written
    if len(fields) not in (5, 6, 7) or (len(written) == 6 and fields != written):
        return False
    fields = ["0"] * (6 - len(fields)) + fields
    fields[5:] = [fields[5].removeprefix("&"), *("*" if year == "?" else year for year in fields[6:])]
    return not (len(fields) == 7 and re.search(r"(^|[,-])\d", fields[5])) and all(
        field.strip(",") and all(_is_cron_item(item, *rule) for item in field.split(",") if item)
        for field, rule in zip(fields, _CRON_FIELDS, strict=False)
    )


def _is_cron_item(item: str, low: int, high: int, names: Sequence[str], special: str) -> bool:
    for number, name in enumerate(names, low):
        item = re.sub("|".join(name[:n] for n in range(len(name), 2, -1)), f"{number}", item, count=2)
    if special and re.fullmatch(special, item):
        return True
    if not (parts := re.fullmatch(rf"(?:[*{'?' * bool(special)}]|(\d+)(?:-(\d+))?)(?:/(\d+))?", item)):
        return False
    first, last, step = int(parts[1] or low), int(parts[2] or high), int(parts[3] or 1)
    count = last - first + 1 + (first > last) * (len(names) or high - low + 1)  # a range may wrap around
    return low <= min(first, last) and max(first, last) <= high and step >= 1 and (step <= max(count, 1) or low == 1970)
