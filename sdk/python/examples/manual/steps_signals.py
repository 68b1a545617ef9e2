"""The examples of docs/guides/steps-signals.md."""

from rowlock import SignalTimeout, default_client, steps, task


# region wait
@task
def review() -> bool:
    try:
        return steps.wait("approval", timeout="3d", into=bool)
    except SignalTimeout:
        return False


# endregion
# region receive
@task
def shop() -> None:
    cart = steps.checkpoint("cart", [], into=list[str])
    while "checkout" not in cart.value:
        item = steps.receive("turn/item", "items")
        cart.save([*cart.value, item], forget="turn/")


# endregion
if __name__ == "__main__":
    # region wait
    receipt = review.enqueue()  # in the sender
    default_client().signal(receipt.id, "approval", True)
    # endregion
    assert receipt.result() is True
    # region receive
    client = default_client()  # in the sender
    sent = client.send(None, "items", "tea", message_id="m1", unique="ada", start=shop.new())
    # endregion
    first = client.wait_for_checkpoint(sent.task_id, "cart")
    client.send(sent.task_id, "items", "checkout")
    assert client.wait_for_checkpoint(sent.task_id, "cart", after=first.number).decode() == ["tea", "checkout"]
