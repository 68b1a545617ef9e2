"""Examples of docs/guides/deploys.md."""

# No worker command: the script runs a worker itself, to send it a signal.
import os
import signal

from rowlock import Worker, current_task, task


@task(queue="mail")
def send_email() -> None:
    os.kill(os.getpid(), signal.SIGTERM)
    current_task().sleep(0.1)


receipt = send_email.enqueue()
# region grace
# Run: python -m rowlock worker app --grace-period 1m
# Or, inside your own process:
Worker([send_email], grace_period=60).run()
# endregion
assert receipt.state() == "completed"
