"""The examples of docs/guides/steps-repair.md."""

from rowlock import Permanent, default_client, steps, task


def pay() -> str:
    raise Permanent("declined")


@task
def checkout() -> str:
    return steps.run("pay", pay)


if __name__ == "__main__":
    task_id = checkout.enqueue().wait().id
    # region repair
    client = default_client()
    journal = client.steps(task_id)
    client.retry_from_step(task_id, "pay")  # or retry_only_step
    # endregion
    assert journal[0].name == "pay"
    client.wait(task_id)
    # region complete
    client.complete_step(task_id, "pay", "ch_1")
    # endregion
    assert client.result(task_id) == "ch_1"
