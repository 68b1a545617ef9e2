"""Examples of docs/guides/cancel.md."""

# No worker command: the script runs a worker itself, to read what the handler prints.
import io
import time
from contextlib import nullcontext, redirect_stdout

from rowlock import RunningTask, Stopped, Worker, current_task, default_client, task


# region notice
@task
def export(pages: int) -> None:
    try:
        for _ in range(pages):
            current_task().check()
            time.sleep(0.1)  # export one page
    except Stopped as stopped:
        print("cleaning up:", stopped.cause)  # cancelled
        raise


# endregion


def cancel() -> None:
    # region cancel
    default_client().cancel(receipt.id)
    # endregion


def cancel_at_start(_: RunningTask) -> nullcontext[None]:
    cancel()
    return nullcontext()


receipt = export.enqueue(300)
with redirect_stdout(io.StringIO()) as output:
    Worker([export], middleware=[cancel_at_start], max_tasks=1).run()
assert output.getvalue() == "cleaning up: cancelled\n", output.getvalue()
assert receipt.state() == "cancelled"
cancel()  # a second cancellation is harmless
