"""Derives the request IDs of the parts of a call. A retry of the call must derive the same ones, so these rules cannot change."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from typing import overload

from rowlock.options import NewTask, report_ignored

MAX_BYTES = 64  # the servers' limit
_DIGEST_LENGTH = 32  # characters, which leaves room for a suffix


@overload
def derived(request_id: str, suffix: str) -> str: ...
@overload
def derived(request_id: str | None, suffix: str) -> str | None: ...
def derived(request_id: str | None, suffix: str) -> str | None:
    """Return the ID for a part of a request. An ID that is too long stays as it is, and the server rejects it."""
    if not request_id or not suffix or is_too_long(request_id):
        return request_id
    if is_too_long(request_id + suffix):
        request_id = hashlib.sha256(_encode(request_id)).hexdigest()[:_DIGEST_LENGTH]
    return request_id + suffix


def of_tasks(tasks: Sequence[NewTask]) -> dict[int, str]:
    """Return the request IDs of tasks by index. Different tasks with the same ID get distinct ones, so that none is lost."""
    ids: dict[int, str] = {}
    variants: dict[str, dict[tuple[str, bytes], int]] = {}  # for each ID, the numbers of its kinds and payloads
    for index, task in enumerate(tasks):
        if not task.request_id:
            continue
        numbers = variants.setdefault(task.request_id, {})
        number = numbers.setdefault((task.kind, task.data()), len(numbers))
        if number:
            report_ignored(task.kind, "different tasks of one call have the same request_id, and all of them are enqueued")
        ids[index] = derived(task.request_id, f"#{number}" if number else "")
    return ids


def is_too_long(request_id: str) -> bool:
    """Report whether the servers refuse an ID."""
    return len(_encode(request_id)) > MAX_BYTES


def _encode(request_id: str) -> bytes:
    return request_id.encode("utf-8", "surrogatepass")
