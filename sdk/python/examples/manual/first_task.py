# No worker: the program runs its own.
from rowlock import Worker, task


# region program
@task
def greet(name: str) -> str:
    return f"Hello {name}"


if __name__ == "__main__":
    receipt = greet.enqueue("Ada")
    Worker([greet], until_empty=True).run()
    print(receipt.result())
    # endregion
    assert receipt.result() == "Hello Ada"
