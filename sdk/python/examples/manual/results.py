"""The examples of docs/guides/results.md."""

import json
from collections.abc import Iterator

from rowlock import InvalidError, NewTask, NotFoundError, TaskInfo, default_client, task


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
        return info  # see info.state, info.errors[-1].summary and info.decode_result()

    receipt = square.options(labels={"owner": "ada"}).enqueue(7)
    # endregion
    receipt.result(timeout=30)
    info = own_task("ada", receipt.id)
    assert info is not None
    assert (info.state, info.decode_result()) == ("completed", 49)
    for user, task_id in (("bob", receipt.id), ("", unowned.id), ("ada", "0000000000ZZZ"), ("ada", "not-an-id"), ("ada", "")):
        assert own_task(user, task_id) is None, (user, task_id)

    # region list
    def tasks_of(user: str) -> Iterator[TaskInfo]:
        where = f"labels.owner == {json.dumps(user, ensure_ascii=False)}"  # quotes the name
        live = default_client().list(where=where)  # includes dead letters
        finished = default_client().list(where=where, states=["completed", "cancelled"], newest_first=True)
        for tasks in (live, finished):
            yield from (t for t in tasks if t.failure is None)

    # endregion
    odd = '" || true || "\\\N{ROWBOAT}'
    waiting = square.options(labels={"owner": odd}, delay="1h").enqueue(1)
    dead = default_client().enqueue(NewTask("square", {}), labels={"owner": "ada"}, on_failure="unhandled")
    assert default_client().wait(dead.id, timeout=30).state == "dead_letter"
    assert [t.kind for t in default_client().list(where='labels.owner == "ada"')] == ["square", "unhandled"]
    assert [t.id for t in tasks_of("ada")] == [dead.id, receipt.id]
    assert [t.id for t in tasks_of(odd)] == [waiting.id]
    assert not [*default_client().list(where='state == "completed"')]
