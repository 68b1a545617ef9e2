"""The examples of docs/guides/results.md."""

from rowlock import task


# region wait
@task
def square(n: int) -> int:
    return n * n


if __name__ == "__main__":
    receipt = square.enqueue(7)
    print(receipt.result(timeout=30))  # in asyncio: await receipt.aresult(timeout=30)
    # endregion
    task_id = receipt.id
    # region get
    receipt = square.receipt(task_id)
    if receipt.state() == "completed":
        print(receipt.result())
    # endregion
    assert (receipt.state(), receipt.result()) == ("completed", 49)
