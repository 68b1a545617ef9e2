"""The examples of docs/guides/steps.md."""

from rowlock import steps, task


def quote(order: int) -> int:
    return order * 6


def pay(amount: int, key: str) -> str:
    return f"{amount} {key}"


# region run
@task
def checkout(order: int) -> str:
    amount = steps.run("quote", quote, order)  # calls quote(order)
    return steps.run("pay", pay, amount, steps.idempotency_key("pay"))


# endregion
@task
def fixed_name() -> None:
    for order in range(2):
        steps.run("quote", quote, order)


if __name__ == "__main__":
    receipt = checkout.enqueue(7)
    assert receipt.result() == f"42 {receipt.id}/pay"
    assert fixed_name.enqueue().wait().state == "dead_letter"
