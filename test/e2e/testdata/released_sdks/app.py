"""app.go for the Python SDK of the last release."""

import contextlib
import itertools
import threading

from rowlock import StepFailed, Worker, steps, task


def fail() -> None:
    """Fail at every attempt."""
    raise ValueError("no")


@task(queue="python", kind="double")
def double(n: int) -> int:
    """Outlast a step that fails, and double n in another."""
    with contextlib.suppress(StepFailed):
        steps.run("fail", fail, max_attempts=2, backoff=["10ms"])
    return steps.run("double", lambda: 2 * n)


if __name__ == "__main__":
    threading.Thread(target=Worker([double], heartbeat_process=False).run, daemon=True).start()
    for number in itertools.count(1):
        print(double.enqueue(number).result(), flush=True)
