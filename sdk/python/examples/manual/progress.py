"""The examples of docs/guides/progress.md."""

import time

from rowlock import Client, current_task, task


# region report
@task
def export() -> None:
    current_task().progress(40, "400 of 1000 rows")
    print("skipped row 17", file=current_task())
    write_remaining_rows()
    # endregion


def write_remaining_rows() -> None:
    """Keep the task running until its report is stored."""
    with Client().watch(progress=True, after="oldest") as events:
        next(event for event in events if event.percent == 40)


if __name__ == "__main__":
    receipt = export.enqueue()
    receipt.result(timeout=30)
    # region read
    client = Client()
    if progress := client.get(receipt.id).progress:
        print(progress.percent, progress.message)
    # endregion
    assert progress
    assert (progress.percent, progress.message) == (40, "400 of 1000 rows")
    deadline = time.monotonic() + 30
    while "skipped row 17" not in client.output(receipt.id):
        assert time.monotonic() < deadline, "the output did not arrive"
        time.sleep(0.05)
