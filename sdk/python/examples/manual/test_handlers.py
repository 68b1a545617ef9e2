"""Examples of docs/guides/testing.md."""

from rowlock import steps, task, testing
from rowlock.testserver import Server


# region handler
@task
def greet(name: str) -> str:
    return f"Hello {name}"


def test_greet() -> None:
    outcome = testing.run(greet.new("Ada"))
    assert (outcome.state, outcome.result) == ("completed", b'"Hello Ada"')


# endregion


def sign_up(name: str) -> None:
    greet.enqueue(name)


# region enqueued
def test_sign_up(rowlock_tasks: testing.Memory) -> None:  # the SDK's pytest fixture
    sign_up("Ada")  # your code, which enqueues greet
    rowlock_tasks.assert_enqueued(greet, name="Ada")


# endregion


# region server
def test_with_worker(rowlock_server: Server) -> None:
    rowlock_server.work(greet, raise_errors=True)
    assert greet.enqueue("Ada").result(timeout=30) == "Hello Ada"


# endregion


@task
def refund() -> bool:
    return steps.wait("approval", timeout="3d", into=bool)


def test_handler_receives_the_signal() -> None:
    # region steps
    outcome = testing.run(refund.new(), signals={"approval": True})
    # endregion
    assert outcome.result == b"true"
