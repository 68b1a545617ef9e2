"""A scheduled batch whose one task adds a keyed member for each customer."""

from rowlock import NewBatch, current_task, default_client, task


def customers() -> list[int]:
    return [1, 2, 3]


# region nightly
@task(unique_mode="return", unique_for=14 * 24 * 3600)
def invoice(customer: int) -> int:
    return 100


@task
def add_invoices() -> None:
    batch = current_task().batch_id
    default_client().enqueue_many(invoice.options(in_batch=batch, unique=f"{batch}/{c}").new(c) for c in customers())
    # endregion
    if current_task().attempt == 1:
        raise ConnectionError("the database closed the connection")
    # region nightly


@task
def close_ledger() -> None:
    print("every customer has an invoice")


if __name__ == "__main__":
    nightly = NewBatch("invoices", on_success=close_ledger.new())
    default_client().schedules.put_batch("billing", "0 2 * * *", nightly, [add_invoices.new()])
    # endregion
    default_client().schedules.trigger("billing")
    [run] = default_client().batches.list()
    ended = default_client().batches.wait(run.id)
    assert (ended.outcome, ended.completed) == ("succeeded", 4), ended
