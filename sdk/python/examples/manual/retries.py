"""Examples of docs/guides/retries.md."""

from rowlock import Permanent, default_client, task


# region fixed
@task(max_attempts=4, backoff=[60])
def charge(order: int) -> None:
    raise ConnectionError("the bank is down")


# endregion


# region exponential
@task(backoff={"initial": 10, "multiplier": 2, "maximum": 600})
def ship(order: int) -> None: ...


# endregion


# region permanent
@task
def refund(order: int) -> None:
    raise Permanent("no such order")


# endregion

if __name__ == "__main__":
    client = default_client()
    stored = client.call("GET", f"/v1/tasks/{charge.enqueue(7).id}")["task"]
    assert (stored["max_attempts"], stored["backoff"]["delays_seconds"]) == (4, [60]), stored
    backoff = client.call("GET", f"/v1/tasks/{ship.enqueue(7).id}")["task"]["backoff"]
    assert (backoff["initial_seconds"], backoff["maximum_seconds"]) == (10, 600), backoff
    failed = client.wait(charge.options(backoff=[0.01]).enqueue(7).id)
    assert (failed.reason, failed.attempt) == ("attempts_exhausted", 4), failed
    failed = client.wait(refund.enqueue(7).id)
    assert (failed.reason, failed.attempt) == ("failed", 1), failed
