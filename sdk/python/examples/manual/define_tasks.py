import asyncio
from dataclasses import dataclass
from datetime import date

from rowlock import task


# region asyncio
@task
async def double(n: int) -> int:
    return 2 * n


async def main() -> None:
    receipt = await double.aenqueue(21)
    print(await receipt.aresult())
    # endregion
    assert await receipt.aresult() == 42


# region values
@dataclass
class Order:
    id: int
    due: date


@task
def bill(order: Order) -> int:
    return order.due.year
    # endregion


if __name__ == "__main__":
    asyncio.run(main())
    # region values
    receipt = bill.enqueue(Order(7, date(2030, 1, 31)))  # sends {"id": 7, "due": "2030-01-31"}
    # endregion
    assert receipt.result(30) == 2030
