"""The examples of docs/guides/steps-children.md."""

from rowlock import current_task, default_client, steps, task


# region spawn
@task
def resize(width: int) -> str:
    return f"{width}.png"


@task
def thumbnails() -> list[str]:
    children = [steps.spawn(f"resize/{width}", resize, width) for width in (100, 800)]
    return steps.all(children)


# endregion
# region inherit
@task
def preview() -> str:
    t = current_task()
    child = steps.spawn("resize", resize.options(fair_key=t.fair_key, priority=t.priority), 100)
    return child.id


# endregion
if __name__ == "__main__":
    assert thumbnails.enqueue().result() == ["100.png", "800.png"]
    preview.enqueue().result()
    parent = preview.options(fair_key="acme", priority=8).enqueue()
    spawned = default_client().get(parent.result())
    assert (spawned.fair_key, spawned.priority) == ("acme", 8)
