"""The examples of docs/guides/results.md."""

from rowlock import InvalidError, NotFoundError, TaskInfo, default_client, task


# region wait
@task
def square(n: int) -> int:
    return n * n


if __name__ == "__main__":
    receipt = square.enqueue(7)
    print(receipt.result(timeout=30))  # in asyncio: await receipt.aresult(timeout=30)
    # endregion
    assert (square.receipt(receipt.id).state(), receipt.result()) == ("completed", 49)
    unowned = receipt

    # region get
    def own_task(user: str, task_id: str) -> TaskInfo | None:  # for None, respond with 404
        try:
            info = default_client().get(task_id)
        except (NotFoundError, InvalidError):
            return None
        if info.labels.get("owner") != user:
            return None
        return info  # see info.state, info.errors and info.decode_result()

    receipt = square.options(labels={"owner": "ada"}).enqueue(7)
    # endregion
    receipt.result(timeout=30)
    info = own_task("ada", receipt.id)
    assert info is not None
    assert (info.state, info.decode_result()) == ("completed", 49)
    for user, task_id in (("bob", receipt.id), ("", unowned.id), ("ada", "0000000000ZZZ"), ("ada", "not-an-id"), ("ada", "")):
        assert own_task(user, task_id) is None, (user, task_id)
