"""The examples of docs/guides/unique.md."""

# No worker: the tasks must keep waiting.

from rowlock import Client, task


# region unique
@task
def invoice(order: int) -> None: ...


receipt = invoice.options(unique="invoice:42", unique_mode="return").enqueue(42)
# endregion
again = invoice.options(unique="invoice:42", unique_mode="return").enqueue(42)
assert (again.id, again.existing) == (receipt.id, True)

# region find
info = Client().get(queue="default", unique="invoice:42")  # also wait, result, reschedule, cancel
# endregion
assert info.id == receipt.id
