"""Examples of docs/guides/timeouts.md."""

# No worker command: the script runs a worker itself, to see why the handler stops.
from collections.abc import Iterator
from contextlib import contextmanager

from rowlock import RunningTask, Stopped, Worker, current_task, default_client, task


# region timeout
@task(timeout=30)  # for one task: report.options(timeout=30).enqueue()
def report() -> None:
    current_task().sleep(3600)  # slow work; raises rowlock.Stopped at the timeout


# endregion

causes: list[str] = []


@contextmanager
def record_stop(_: RunningTask) -> Iterator[None]:
    try:
        yield
    except Stopped as stopped:
        causes.append(stopped.cause)
        raise


client = default_client()
receipt = report.options(timeout=1, max_attempts=1).enqueue()
Worker([report], middleware=[record_stop], max_tasks=1).run()
assert causes == ["timeout"], causes
assert client.wait(receipt.id).reason == "attempts_exhausted"
assert client.call("GET", f"/v1/tasks/{report.enqueue().id}")["task"]["timeout_seconds"] == 30
