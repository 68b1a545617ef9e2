"""A callback that adds up the results of a batch."""

from rowlock import NewBatch, Permanent, current_task, default_client, task


# region batch
@task
def load(file: str) -> int:
    return 100


@task
def summarize() -> int:
    # region results
    batch = default_client().batches.get(current_task().callback_of)
    tasks = default_client().list(batch_id=batch.id, states="completed")
    rows: list[int] = [t.decode_result() for t in tasks]
    if len(rows) != batch.completed:
        raise Permanent(f"found {len(rows)} of {batch.completed} results")
    return sum(rows)
    # endregion


if __name__ == "__main__":
    batches = default_client().batches
    batch = batches.create(NewBatch("nightly", on_success=summarize.new()))
    for file in ("a.csv", "b.csv"):
        load.options(in_batch=batch.id).enqueue(file)
    batches.close(batch.id)
    # endregion
    callback = batches.wait(batch.id).on_success
    assert callback is not None
    assert default_client().result(callback.task_id) == 200

    # Run again, it adds up the same batch. Without a batch, it fails.
    load.enqueue("other.csv").result()
    [copy] = default_client().retry(callback.task_id, unfinished_only=False)
    assert default_client().result(copy.new_id) == 200
    assert summarize.options(max_attempts=1).enqueue().wait().state == "dead_letter"

    # It also fails if a result is gone.
    default_client().delete(next(default_client().list(batch_id=batch.id, states="completed")).id)
    [copy] = default_client().retry(callback.task_id, unfinished_only=False)
    assert "found 1 of 2 results" in str(default_client().wait(copy.new_id).errors)
