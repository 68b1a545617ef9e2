"""Examples of docs/guides/middleware.md."""

# No worker command: the script runs a worker itself, to read what the middleware prints.
import io
import time
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout

from rowlock import NewTask, RunningTask, Worker, around_task, before_enqueue, current_task, task


# region worker
@around_task  # in a module that your tasks import
@contextmanager
def timed(running: RunningTask) -> Iterator[None]:
    start = time.monotonic()
    try:
        yield
    finally:
        print(running.kind, "took", time.monotonic() - start)


# endregion


# region enqueue
@before_enqueue
def add_label(new: NewTask) -> NewTask:
    return new.with_labels({"app": "shop"})


# endregion


@task
def label() -> str:
    return current_task().labels["app"]


receipt = label.enqueue()
with redirect_stdout(io.StringIO()) as output:
    Worker([label], max_tasks=1).run()
assert output.getvalue().startswith("label took"), output.getvalue()
assert receipt.result(timeout=30) == "shop"
