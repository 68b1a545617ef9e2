"""The examples of docs/guides/steps-sleep.md."""

import time

from rowlock import default_client, steps, task

remind = print


# region sleep
@task
def follow_up(order: int) -> None:
    steps.sleep("pause", "3d")
    steps.run("remind", remind, order)


# endregion
if __name__ == "__main__":
    receipt = follow_up.enqueue(7)
    while default_client().get(receipt.id).reason != "sleeping":
        time.sleep(0.02)
    entry = default_client().steps(receipt.id)[0]
    assert entry.deadline
    assert entry.started_at
    assert (entry.deadline - entry.started_at).total_seconds() == 72 * 3600
