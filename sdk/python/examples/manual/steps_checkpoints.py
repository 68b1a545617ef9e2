"""The examples of docs/guides/steps-checkpoints.md."""

# No worker command: the script runs a worker itself, to see which pages the handler exports.
from rowlock import Worker, default_client, steps, task

tried: list[int] = []


def export_page(page: int) -> None:
    tried.append(page)
    if len(tried) == 4:
        raise ConnectionError("the first attempt fails")


# region loop
@task
def export() -> None:
    page = steps.checkpoint("page", 0)
    while page.value < 10:
        export_page(page.value)
        page.save(page.value + 1)


# endregion
receipt = export.enqueue()
Worker([export], max_tasks=2).run()
assert tried == [0, 1, 2, 3, 3, 4, 5, 6, 7, 8, 9], tried
assert default_client().wait_for_checkpoint(receipt.id, "page").decode() == 10
