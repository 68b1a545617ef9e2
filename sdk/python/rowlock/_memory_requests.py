"""What `rowlock.testing` accepts. A field that is not listed is refused, so that a new option is never ignored silently.

A test compares the rules of validation with those of a server.
"""

from __future__ import annotations

import re
from base64 import b64decode
from collections.abc import Mapping
from functools import cache
from typing import Any
from zoneinfo import available_timezones

from rowlock.errors import InvalidError

# Memory acts as one worker that has every label, never dies and retries at once, so require, sticky_key, max_worker_deaths and
# backoff are only stored.
_NEW_TASK = """queue kind payload priority delay_seconds run_at max_attempts max_worker_deaths timeout_seconds ttl_seconds
    unique_key unique_mode unique_window_seconds debounce_max_seconds fair_key labels trace_context backoff dependencies
    on_parent_failure singleton_key ordered require sticky_key ref batch_id added_by"""

_TASK_FIELDS = ("task", "on_success", "on_death", "on_complete")
_NESTED = dict.fromkeys(("tasks", "start", "child", *_TASK_FIELDS), _NEW_TASK) | {
    "backoff": "initial_seconds maximum_seconds multiplier delays_seconds",
    "dependencies": "task_id ref when",
    "writes": """task_id token kind name value error error_detail reopen seconds until revision child mailbox candidates keep
        cancel confirm confirms_failures forget forget_prefix interrupt run stopped""",
}

# Schedules fire only when they are triggered, so most of these are only stored. The servers ignore those from revision on.
SCHEDULE = """spec task workflow batch overlap paused dry_run misfire history_ticks max_runs max_failures deadline_seconds
    revision next_at next_due_at next_times queued_at live_task_ids created_at updated_at live_tasks runs failures ended
    live_workflow_ids live_batch_ids description health"""

# The largest number, or the most bytes or items, of a field in any message.
_LIMITS = {
    "payload": 1 << 20, "kind": 128, "unique_key": 256, "fair_key": 128, "singleton_key": 256, "sticky_key": 256,
    "trace_context": 512, "request_id": 64, "labels": 32, "require": 32, "dependencies": 100, "delays_seconds": 50,
    "max_attempts": 10_000, "max_worker_deaths": 100, "multiplier": 1000,
}  # fmt: skip
_MAX_SECONDS = 100 * 365 * 86400
_CRON_RANGES = ((0, 59), (0, 59), (0, 23), (1, 31), (1, 12), (0, 7), (1970, 2199))
_CRON_WORDS = ("", "", "", "l|w", "jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec", "sun|mon|tue|wed|thu|fri|sat|l", "")
_zones = cache(available_timezones)


def unsupported(what: str) -> NotImplementedError:
    """Return the error for something that only a server does."""
    return NotImplementedError(f"{what} is not supported in memory: test it with a server ('rowlock dev')")


def check_fields(message: Mapping[str, Any], accepted: str, route: str) -> None:
    """Raise an error if a message sets a field other than those in `accepted`, which are separated by white space."""
    names = accepted.split()
    for name, value in message.items():
        if not value:  # the default, as if it were absent
            continue
        if name not in names:
            raise unsupported(f"the field {name} of {route}")
        if name in _NESTED:
            for one in value if isinstance(value, list) else [value]:
                check_fields(one, _NESTED[name], route)


def _enforce(*rules: tuple[object, str]) -> None:
    for is_broken, text in rules:
        if is_broken:
            raise InvalidError(text, status="INVALID_ARGUMENT", reason="invalid")


def _name_rule(what: str, name: str) -> tuple[object, str]:
    text = f"{name!r} is not a valid {what} name: use 1 to 128 letters, digits, dots, underscores and hyphens"
    return not re.fullmatch(r"(?a)[^\W_][\w.-]{0,127}", name), text


def _check_size(field: str, value: Any, limit: int) -> None:
    if isinstance(value, str):
        _enforce((field != "request_id" and re.search(r"[\0-\x1f\x7f-\x9f]", value), f"{field} has a control character"))
        value = b64decode(value) if field == "payload" else value.encode()
    size = value if isinstance(value, (int, float)) else len(value)
    _enforce((not 0 <= size <= limit, f"the size or value of {field} must be 0 to {limit:,}, not {size:,}"))


def validate_request(message: Mapping[str, Any]) -> None:
    """Raise InvalidError if a message exceeds a limit or has an invalid task, for which the servers refuse the whole request."""
    for name, value in message.items():
        if not value:
            continue
        if name in _LIMITS or name.endswith("_seconds"):
            _check_size(name, value, _LIMITS.get(name, _MAX_SECONDS))
        if name in ("backoff", "workflow", "batch", "spec"):
            validate_request(value)
        for task in value if name == "tasks" else [value] if name in _TASK_FIELDS else ():
            validate(task)


def validate_schedule(name: str, schedule: Mapping[str, Any]) -> None:
    """Raise InvalidError for a schedule's name, expression or time zone."""
    expression, zone = schedule["spec"]["expression"], schedule["spec"].get("time_zone")
    _enforce(
        _name_rule("schedule", name),
        (not all(map(_may_be_cron, re.split(r"\s*\n\s*", expression.lower().strip()))), f"{expression!r} is not a valid schedule"),
        # Some systems have no time zone database, or omit its older names.
        (zone and zone not in _zones() and "US/Eastern" in _zones(), f"the time zone {zone!r} is unknown"),
    )


def _may_be_cron(line: str) -> bool:
    """Check the number of fields, and their values and names. Intervals, exclusions and other dialects are left to the servers."""
    if re.search(r"^@(every|(hour|dai|week|month|year|annual)ly$|midnight$)|^except|[:(]|\bh\b", line):
        return True
    fields = re.sub(r"\s*([,/-])\s*", r"\1", line).split()
    if len(fields) not in (5, 6, 7):
        fields = line.split()
    return len(fields) in (5, 6, 7) and all(
        low <= int(value) <= high if value.isdecimal() else words and re.match(words, value)
        for field, (low, high), words in zip(["0"] * (6 - len(fields)) + fields, _CRON_RANGES, _CRON_WORDS, strict=False)
        for value in re.findall(r"(?<![/\d])\d+|[a-z]+", field)
    )


def validate(task: Mapping[str, Any]) -> None:
    """Raise InvalidError if the servers would refuse a task."""
    validate_request(task)
    for key, value in (*task.get("labels", {}).items(), *task.get("require", {}).items()):
        _enforce((not key, "a label has an empty key"))
        _check_size("a label's key", key, 63)
        _check_size(f"the label {key}", value, 256)
    priority, delay, limit = task.get("priority", 5), task.get("delay_seconds", 0), task.get("debounce_max_seconds", 0)
    mode, window = task.get("unique_mode"), task.get("unique_window_seconds")
    backoff = task.get("backoff") or {}
    _enforce(
        _name_rule("queue", task["queue"]),
        _name_rule("task", task.get("ref") or "unnamed"),
        (0 < backoff.get("multiplier", 0) < 1, "backoff.multiplier must be 1 to 1000"),
        (0 < backoff.get("maximum_seconds", 0) < backoff.get("initial_seconds", 0), "backoff.maximum must not be below initial"),
        (any(d < 0 for d in backoff.get("delays_seconds", ())), "backoff.delays_seconds must not be negative"),
        (mode and mode not in ("unique_default", "reject", "return", "replace", "debounce"), f"unique_mode {mode!r} is unknown"),
        (priority not in range(10), f"priority must be 0 to 9, not {priority}"),
        (delay and "run_at" in task, "delay_seconds and run_at are mutually exclusive"),
        (mode == "debounce" and not delay, "delay_seconds is required with unique_mode debounce"),
        (mode == "debounce" and window, "unique_window_seconds cannot be combined with unique_mode debounce"),
        (limit and mode != "debounce", "debounce_max_seconds requires unique_mode debounce"),
        (limit and limit < delay, "debounce_max_seconds must not be below delay_seconds"),
        (not task.get("unique_key") and (mode or window), "unique_key is required with unique_mode or unique_window_seconds"),
        (task.get("ordered") and not task.get("singleton_key"), "singleton_key is required with ordered"),
        (task.get("ordered") and task.get("sticky_key"), "ordered cannot be combined with sticky_key"),
    )
