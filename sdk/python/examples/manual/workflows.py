"""A task that follows two others and reads their results."""

from rowlock import Graph, current_task, default_client, task


# region join
@task
def square(n: int) -> int:
    return n * n


@task
def total() -> int:
    a: int = current_task().parent("a").decode()
    b: int = current_task().parent("b").decode()
    return a + b


if __name__ == "__main__":
    graph = Graph("squares").add("a", square.new(3)).add("b", square.new(4))
    graph.add("total", total.new(), after=["a", "b"])
    receipt = default_client().workflows.enqueue(graph)
    result = default_client().result(receipt.task_ids["total"])  # 25
    # endregion
    assert result == 25
