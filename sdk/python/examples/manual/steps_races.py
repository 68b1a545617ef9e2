"""The examples of docs/guides/steps-races.md."""

from rowlock import steps, task


def quote(carrier: str) -> int:
    if carrier == "dhl":
        raise ConnectionError
    return 7


# region first
@task
def choose() -> str:
    dhl = steps.candidate("dhl", quote, "dhl")
    ups = steps.candidate("ups", quote, "ups")
    return steps.first("carrier", [dhl, ups, steps.timer("late", "1m")]).name


# endregion
if __name__ == "__main__":
    assert choose.enqueue().result() == "ups"
