"""The examples of docs/guides/steps-retries.md."""

import time

from rowlock import default_client, steps, task


def ship(order: int) -> None:
    raise ConnectionError if order else ValueError


# region retry
@task
def deliver(order: int) -> None:
    steps.run("ship", ship, order, max_attempts=3, backoff=["1m"], timeout="30s", final=(ValueError,))


# endregion
if __name__ == "__main__":
    receipt = deliver.enqueue(7)
    while default_client().get(receipt.id).reason != "sleeping":
        time.sleep(0.02)
    entry = default_client().steps(receipt.id)[0]
    assert entry.deadline
    assert entry.started_at
    assert (entry.deadline - entry.started_at).total_seconds() == 60
    assert deliver.enqueue(0).wait().state == "dead_letter"
