"""The handler of steps.sh in Python."""
# ruff: noqa: D103

from pathlib import Path

from rowlock import Permanent, StepFailed, steps, task


class DeclinedError(Exception):
    """An error with the attributes that `StepFailed` keeps."""

    code = "card"
    details = ("expired",)


def note(file: str, line: str) -> int:
    """Append a line to a file, and return its number."""
    with open(file, "a") as output:
        output.write(f"{line}\n")
    return len(Path(file).read_text().splitlines())


def reserve(outcome: str) -> str:
    note(f"{outcome}.reserve", "reserved")
    return "seat-12"


def charge(outcome: str) -> int:
    calls = note(f"{outcome}.charge", steps.idempotency_key("charge"))
    if outcome == "success" or (outcome, calls) == ("flaky", 3):
        return 120
    if outcome in ("flaky", "exhausted"):
        raise ConnectionError("busy")
    raise Permanent("declined") from DeclinedError()


@task(queue="bookings", kind="book")
def book(outcome: str) -> dict[str, object]:
    seat = steps.run("reserve", reserve, outcome)
    try:
        amount = steps.run("charge", charge, outcome)
    except StepFailed as e:
        if outcome != "replay":
            raise
        if note("replay.seen", f"{seat} {e.name} {e.error_type} {e.message} {e.code} {e.details}") == 1:
            raise RuntimeError("failed after the steps") from None
        amount = 0
    return {"seat": seat, "amount": amount}
