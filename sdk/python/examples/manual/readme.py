"""The first example of README.md."""

from rowlock import task


# region task
@task(queue="mail", max_attempts=5, timeout="30s")
def welcome(to: str) -> str:
    return f"sent to {to}"


if __name__ == "__main__":
    receipt = welcome.enqueue("ada@example.com")  # a worker will run it
    print(receipt.result())
    # endregion
    assert receipt.result() == "sent to ada@example.com"
