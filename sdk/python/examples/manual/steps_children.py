"""The examples of docs/guides/steps-children.md."""

from rowlock import steps, task


# region spawn
@task
def resize(width: int) -> str:
    return f"{width}.png"


@task
def thumbnails() -> list[str]:
    children = [steps.spawn(f"resize/{width}", resize, width) for width in (100, 800)]
    return steps.all(children)


# endregion
if __name__ == "__main__":
    assert thumbnails.enqueue().result() == ["100.png", "800.png"]
