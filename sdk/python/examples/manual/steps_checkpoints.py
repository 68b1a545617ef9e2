"""The examples of docs/guides/steps-checkpoints.md."""

from rowlock import default_client, steps, task

export_page = print


# region loop
@task
def export() -> None:
    page = steps.checkpoint("page", 0)
    while page.value < 10:
        export_page(page.value)
        page.save(page.value + 1)


# endregion
if __name__ == "__main__":
    assert default_client().wait_for_checkpoint(export.enqueue().wait().id, "page").decode() == 10
