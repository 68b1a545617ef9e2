"""Converts the API's tasks, results and journal entries for a reader, and decrypts them with its codec."""

from __future__ import annotations

import dataclasses
from typing import Any

from rowlock import _disclosure, _values, errors, records
from rowlock._api import stored_result
from rowlock._http import Message
from rowlock._values import results, stored
from rowlock.keyring import Codec
from rowlock.records import StepInfo, TaskError, TaskInfo


def read_task(codec: Codec, message: Message) -> TaskInfo:
    """Return a task. A payload or result that the codec cannot decode stays as it is stored."""
    task = records.read(TaskInfo, message)
    payload = _decoded_if_possible(codec, f"payload:{(task.failure or task).kind}", task.payload)
    result = _decoded_if_possible(codec, f"result:{task.id}", task.result)
    has_details = any("detail" in error for error in message.get("errors") or ())
    if payload is task.payload and result is task.result and not has_details:
        return task

    task_errors = [_read_error(codec, error) for error in message.get("errors") or ()]
    return dataclasses.replace(task, payload=payload, result=result, errors=task_errors)


def _read_error(codec: Codec, message: Message) -> TaskError:
    error = records.read(TaskError, message)
    if detail := message.get("detail"):
        return dataclasses.replace(error, detail=_disclosure.read_detail(codec, detail))
    return error


def read_result(codec: Codec, task: Message, into: Any) -> Any:
    """Return the result of a task that has ended, or raise `TaskFailedError`.

    It makes no `TaskInfo` of a completed task, because that would cost more than the rest of a shared wait.
    """
    if task["state"] != "completed":
        raise errors.TaskFailedError(read_task(codec, task))
    name = f"task {task['id']}"
    subject = f"result:{task['id']}"
    encoded = stored_result(task)
    data = codec.decode(subject, encoded.data)
    _values.refuse_dropped(name, data)

    if not isinstance(into, results.OfFunction):
        return _load(data, into)
    if not encoded.marks:
        return _load(data, into.hint)
    types = codec.decode(subject, encoded.marks)
    if types == results.DROPPED_TYPES:
        raise errors.InvalidError(results.explain_dropped_types(name))
    return stored.decode(data, into.hint, types)


def _load(data: bytes, into: Any) -> Any:
    if into is bytes:
        return data
    try:
        return _values.loads(data, into)
    except ValueError:
        if into is Any and not _values.is_json(data):
            return data  # the handler returned bytes
        raise


def read_step(codec: Codec, message: Message) -> StepInfo:
    """Return an entry of a journal. A value that the codec cannot decode stays as it is stored."""
    step = records.read(StepInfo, message)
    match step.kind:
        case "race":  # the server wrote its value
            return step
        case "child":
            subject = f"result:{step.child_id}"
        case "message":
            subject = f"signal:{step.mailbox or step.name}"
        case kind:
            subject = f"{kind}:{step.mailbox or step.name}"
    return dataclasses.replace(step, value=_decoded_if_possible(codec, subject, step.value))


def read_checkpoint(codec: Codec, response: Message, name: str) -> StepInfo:
    """Return the checkpoint that has ended a wait, or raise `StateError` if the task has ended without it."""
    if not response.get("checkpoint"):
        task = response["task"]
        raise errors.StateError(
            f"task {task['id']} ended as {task['state']} without saving checkpoint {name!r}", reason="task_ended"
        )
    return read_step(codec, response["checkpoint"])


def _decoded_if_possible(codec: Codec, subject: str, data: bytes) -> bytes:
    try:
        return data and codec.decode(subject, data)
    except (errors.RowlockError, errors.Permanent):
        return data
