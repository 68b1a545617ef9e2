"""The examples of docs/guides/steps-cancel.md."""

import time

from rowlock import Permanent, StepFailed, TaskCancelled, default_client, steps, task

charge = refund = print


def ship(order: int) -> None:
    raise ConnectionError if order else Permanent("no such order")


# region undo
@task
def purchase(order: int) -> None:
    try:
        steps.run("charge", charge, order)
        steps.run("ship", ship, order, max_attempts=5)
    except (StepFailed, TaskCancelled):
        with steps.shield():
            steps.run("refund", refund, order)
        raise


# endregion
if __name__ == "__main__":
    client = default_client()
    failed, cancelled = purchase.enqueue(0), purchase.options(backoff=["1h"]).enqueue(7)
    while client.get(cancelled.id).reason != "sleeping":
        time.sleep(0.02)
    client.cancel(cancelled.id, grace="10m")
    for receipt, state in (failed, "dead_letter"), (cancelled, "cancelled"):
        assert receipt.wait().state == state
        assert client.steps(receipt.id)[-1].name == "refund"
