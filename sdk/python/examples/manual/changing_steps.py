"""The examples of docs/guides/changing-steps.md."""

from rowlock import default_client, steps, task

check_fraud = print


def pay(order: int, key: str) -> str:
    return f"{order} {key}"


@task
def checkout(order: int) -> str:
    # region add
    if steps.patched("fraud-check"):
        steps.run("fraud-check", check_fraud, order)
    # endregion
    # region rename
    name = "payment" if steps.patched("payment") else "charge"
    return steps.run(name, pay, order, steps.idempotency_key("charge"))
    # endregion


if __name__ == "__main__":
    receipt = checkout.enqueue(7)
    assert receipt.result() == f"7 {receipt.id}/charge"
    assert {"fraud-check", "payment"} <= {entry.name for entry in default_client().steps(receipt.id)}
