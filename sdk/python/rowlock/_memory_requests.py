"""What `rowlock.testing` accepts. A field that is not listed is refused, so that a new option is never ignored silently."""

from __future__ import annotations

import itertools
import re
from collections.abc import Mapping, Sequence
from datetime import datetime, timezone
from functools import cache
from typing import Any
from zoneinfo import available_timezones

from rowlock._validation import CALLBACKS, check_value, enforce, time_of
from rowlock.errors import seconds

# Memory acts as one worker that has every label, never dies and retries at once, so require, sticky_key, max_worker_deaths and
# backoff are only stored. So is cost, because it enforces no rates.
_NEW_TASK = """queue kind payload priority delay_seconds run_at max_attempts max_worker_deaths timeout_seconds ttl_seconds
    unique_key unique_mode unique_window_seconds debounce_max_seconds fair_key labels trace_context backoff dependencies
    on_parent_failure singleton_key ordered require sticky_key ref batch_id added_by on_failure give_up_after_seconds cost
    former_kinds"""

_NESTED = dict.fromkeys(("tasks", "start", "child", "task", *CALLBACKS), _NEW_TASK) | {
    "backoff": "initial_seconds maximum_seconds multiplier delays_seconds",
    "dependencies": "task_id ref when",
    "on_failure": "kind queue",
    "target": "fair_key kind whole_queue",
    "keys": "fair_key max_running rate",
    "writes": """task_id token kind name value value_types error error_detail reopen seconds until revision child mailbox candidates
        keep backoff cancel confirm confirms_failures attempt forget forget_prefix interrupt run stopped save_number
        delay_requested""",
}

# Schedules fire only when they are triggered, so most of these are only stored. The servers ignore those from revision on.
SCHEDULE = """spec task workflow batch overlap paused dry_run misfire history_ticks max_runs max_failures deadline_seconds
    skip_if_ended revision next_at next_due_at next_times queued_at live_task_ids created_at updated_at live_tasks runs failures
    ended live_workflow_ids live_batch_ids description health effective_deadline_seconds"""

# For each field of a cron expression: its range, the names of its values, and its other items.
_MONTHS = "january february march april may june july august september october november december".split()
_DAYS = "sunday monday tuesday wednesday thursday friday saturday".split()
_CRON_FIELDS: tuple[tuple[int, int, Sequence[str], str], ...] = (
    (0, 59, (), ""),
    (0, 59, (), ""),
    (0, 23, (), ""),
    (1, 31, (), r"lw?|l-0*([12]?[1-9]|[123]0)|0*([12]?[1-9]|[123]0|31)w"),
    (1, 12, _MONTHS, ""),
    (0, 7, _DAYS, r"[0-7](#[1-5l]|l)"),
    (1970, 2199, (), ""),
)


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


def check_states(states: Sequence[str]) -> None:
    """Raise InvalidError if a list would mix finished tasks with others."""
    enforce((len({s in ("completed", "cancelled") for s in states}) > 1, "states mixes completed or cancelled with other states"))


@cache
def zones() -> dict[str, str]:
    """Return the names of the time zones by their lowercase forms, because the servers ignore case."""
    return {name.lower(): name for name in available_timezones() - {"localtime"}}


def validate_schedule(name: str, schedule: Mapping[str, Any], may_skip: bool) -> bool:
    """Raise InvalidError for the rules that only a schedule has. Return whether it is skipped because it has ended."""
    check_value("schedule_name", name)
    spec = schedule["spec"]
    misfire = schedule.get("misfire", {})
    lines = re.split(r"\s*\n\s*", spec["expression"].strip())
    zone = spec.get("time_zone", "").strip().replace(" ", "_").lower()
    start = time_of(spec.get("start_at", "1970-01-01T00:00:00Z"))
    now = datetime.now(timezone.utc)
    ended = "end_at" in spec and time_of(spec["end_at"]) < max(start, now)
    enforce(
        (not all(map(_may_be_cron, lines)), f"{spec['expression']!r} is not a valid schedule"),
        # Some systems have no time zone database, or omit its older names.
        (zone and zone not in zones() and "us/eastern" in zones(), f"the time zone {spec.get('time_zone')!r} is unknown"),
        (ended and (not may_skip or time_of(spec["end_at"]) < start), "the schedule ends before its first tick"),
        ((misfire.get("policy") == "catch_up") != bool(misfire.get("catch_up_ticks")), "catch_up requires its number of ticks"),
    )
    return ended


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
    first = int(parts[1] or low)
    last = int(parts[2] or high)
    step = int(parts[3] or 1)
    count = last - first + 1 + (first > last) * (len(names) or high - low + 1)  # a range may wrap around
    return low <= min(first, last) and max(first, last) <= high and step >= 1 and (step <= max(count, 1) or low == 1970)


def new_tasks_of(body: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the tasks that a request enqueues, now or as callbacks."""
    single = (body.get(field) for field in ("start", *CALLBACKS))
    return [task for task in (*body.get("tasks", ()), *single) if isinstance(task, dict)]


def kinds_of(task: Mapping[str, Any]) -> list[str]:
    """Return the kinds that count as a new task's own: its kind, and then its former kinds."""
    return [str(task.get("kind", "")), *task.get("former_kinds", ())]


def may_repeat(tasks: Sequence[Mapping[str, Any]], recorded: Sequence[str]) -> bool:
    """Report whether a request may repeat one with the recorded kinds. Each of its kinds may have had a former name there."""
    if not tasks or not recorded:
        return True
    names = {kinds[0]: [kind for kind in kinds if kind in recorded] for kinds in map(kinds_of, tasks)}
    for choice in itertools.product(*names.values()):
        renamed = dict(zip(names, choice, strict=True))
        if sorted(renamed[kinds_of(task)[0]] for task in tasks) == sorted(recorded):
            return True
    return False
