"""The example of failure handlers in docs/guides/dead-letters.md."""

import time

from rowlock import Failure, default_client, failure_handler, task


# region handler
@failure_handler
def charge_failed(failure: Failure, order: int) -> None:
    print(f"order {order} was not charged: {failure.reason}: {failure.summary}")


@task(max_attempts=1, on_failure=charge_failed)
def charge(order: int) -> None:
    raise ConnectionError("the bank is down")


# endregion

if __name__ == "__main__":
    dead = charge.enqueue(7).id
    while not (done := [*default_client().list(queue="default", states=["completed"])]):
        time.sleep(0.01)
    assert [(t.kind, t.failure and t.failure.task_id) for t in done] == [("charge_failed", dead)], done
