"""What type checkers know of a task: mypy reads this file, and fails where it knows less."""

from __future__ import annotations

import unittest
from typing import TYPE_CHECKING, Any

from rowlock import Permanent, combine, steps, task

if TYPE_CHECKING:
    from typing_extensions import assert_type


@task
def greet(name: str, *, loud: bool = False) -> str:
    return name.upper() if loud else name


@task(queue="sums", timeout=3)
async def add(a: int, b: int = 0) -> int:
    return a + b


if TYPE_CHECKING:

    async def check() -> None:
        assert_type(greet("Ada"), str)
        assert_type(greet.enqueue("Ada", loud=True).result(), str)
        assert_type(greet.options(delay=3).enqueue(name="Ada").result(), str)
        assert_type(add.options(timeout=None).enqueue(1).result(), int)
        assert_type(await add(1, 2), int)
        assert_type(add.receipt("id").result(), int)
        assert_type(add.enqueue(1).result(), int)
        assert_type(await (await add.aenqueue(1, b=2)).aresult(), int)

        greet.enqueue()  # type: ignore[call-arg]
        greet.enqueue(1)  # type: ignore[arg-type]
        greet.new(nam="Ada")  # type: ignore[call-arg]
        greet.options(delay=[3])  # type: ignore[arg-type]
        greet.options(dellay=3)  # type: ignore[call-arg]
        task(queue=3)  # type: ignore[call-overload]

    async def check_steps() -> None:
        assert_type(steps.run("a", lambda: 1), int)
        assert_type(await steps.arun("a", lambda: add(1)), int)
        assert_type(steps.run("a", greet, name="Ada", final=(KeyError, OSError)), str)
        assert_type(await steps.arun("a", add, 1, b=2, max_attempts=2), int)
        assert_type(await steps.arun("a", greet, "Ada"), str)
        assert_type(steps.checkpoint("a", 0).value, int)
        assert_type(steps.wait("a", "3d", into=bool), bool)
        assert_type(await steps.await_signal("a"), Any)
        assert_type(steps.all([steps.spawn("a", add, 1, b=2)]), list[int])
        assert_type(steps.first("a", [steps.spawn("a", greet, "Ada")]).id, str)
        assert_type(steps.first("a", [steps.timer("b", 1), steps.signal("c", into=int)]).name, str)
        assert_type(await steps.aall(await steps.aspawn_many({"a": add.new(1)}, into=int)), list[int])

        steps.checkpoint("a", 0).save("1")  # type: ignore[arg-type]
        steps.spawn("a", greet, nam="Ada")  # type: ignore[call-overload]

    @combine(size=2)
    def measure(texts: list[str]) -> list[int | Permanent]: ...

    @combine(size=2, key=len)
    async def ameasure(texts: list[str]) -> list[int]: ...

    @combine(size=2)
    def store(texts: list[str]) -> None: ...

    @combine(size=2)
    async def astore(texts: list[str]) -> None: ...

    async def check_combine() -> None:
        assert_type(measure("a"), int)
        assert_type(await ameasure("a"), int)
        assert_type(store("a"), None)
        assert_type(await astore("a"), None)
        assert_type(await steps.arun("a", ameasure, "a"), int)

        measure(["a"])  # type: ignore[arg-type]


class Signature(unittest.TestCase):
    def test_it_stays(self) -> None:
        self.assertEqual(greet("Ada", loud=True), "ADA")
        self.assertEqual((greet.__name__, greet.__module__), ("greet", __name__))  # type: ignore[attr-defined]


if __name__ == "__main__":
    unittest.main()
