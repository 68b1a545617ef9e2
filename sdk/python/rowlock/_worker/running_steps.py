"""The steps that a worker's heartbeats name, so that an operator can see a step that hangs."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from rowlock._http import Message
from rowlock._worker.step_board import Step

MIN_AGE = 1.0  # seconds; a quicker step would end before anyone could read its name
MAX_BYTES = 128 << 10  # of the list, in which a step counts as its name plus OVERHEAD; all SDKs use the same numbers
OVERHEAD = 80


def fields(steps: Iterable[Step], task_ids: Mapping[str, str], time: float) -> Message:
    """Return a heartbeat's field with the steps of the tokens in `task_ids`."""
    listed: list[Message] = []
    size = 0
    for began, token, name in sorted(step for step in steps if step.token in task_ids):
        size += OVERHEAD + len(name.encode())
        if time - began < MIN_AGE or size > MAX_BYTES:
            break
        listed.append({"task_id": task_ids[token], "token": token, "name": name, "age_seconds": round(time - began, 3)})
    return {"running_steps": listed} if listed else {}
