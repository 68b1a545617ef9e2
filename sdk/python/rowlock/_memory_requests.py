"""What `rowlock.testing` accepts. A field that is not listed is refused, so that a new option is never ignored silently."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from rowlock.errors import InvalidError

# Memory acts as one worker that has every label, never dies and retries at once, so require, sticky_key, max_worker_deaths and
# backoff are only stored.
_NEW_TASK = """queue kind payload priority delay_seconds run_at max_attempts max_worker_deaths timeout_seconds ttl_seconds
    unique_key unique_mode unique_window_seconds debounce_max_seconds fair_key labels trace_context backoff dependencies
    on_parent_failure singleton_key ordered require sticky_key ref batch_id added_by"""

_NESTED = dict.fromkeys(("tasks", "task", "start", "child", "on_success", "on_death", "on_complete"), _NEW_TASK) | {
    "backoff": "initial_seconds maximum_seconds multiplier delays_seconds",
    "dependencies": "task_id ref when",
    "writes": """task_id token kind name value error error_detail reopen seconds until revision child mailbox candidates keep
        cancel confirm confirms_failures forget forget_prefix interrupt run stopped""",
}

# Schedules fire only when they are triggered, so most of these are only stored. The servers ignore those from revision on.
SCHEDULE = """spec task workflow batch overlap paused dry_run misfire history_ticks max_runs max_failures deadline_seconds
    revision next_at next_due_at next_times queued_at live_task_ids created_at updated_at live_tasks runs failures ended
    live_workflow_ids live_batch_ids description health"""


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


def validate(task: Mapping[str, Any]) -> None:
    """Raise InvalidError if the servers would refuse a task's combination of options."""
    priority, delay, limit = task.get("priority", 5), task.get("delay_seconds", 0), task.get("debounce_max_seconds", 0)
    mode, window = task.get("unique_mode"), task.get("unique_window_seconds")
    for is_broken, text in (
        (priority not in range(10), f"priority must be 0 to 9, not {priority}"),
        (delay and "run_at" in task, "delay_seconds and run_at are mutually exclusive"),
        (mode == "debounce" and not delay, "delay_seconds is required with unique_mode debounce"),
        (mode == "debounce" and window, "unique_window_seconds cannot be combined with unique_mode debounce"),
        (limit and mode != "debounce", "debounce_max_seconds requires unique_mode debounce"),
        (limit and limit < delay, "debounce_max_seconds must not be below delay_seconds"),
        (not task.get("unique_key") and (mode or window), "unique_key is required with unique_mode or unique_window_seconds"),
        (task.get("ordered") and not task.get("singleton_key"), "singleton_key is required with ordered"),
        (task.get("ordered") and task.get("sticky_key"), "ordered cannot be combined with sticky_key"),
    ):
        if is_broken:
            raise InvalidError(text, status="INVALID_ARGUMENT", reason="invalid")
