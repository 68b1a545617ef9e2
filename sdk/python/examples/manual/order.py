"""Tasks that run one at a time for each key."""
# No worker: the stored tasks are checked.

from rowlock import default_client, task


# region ordered
@task
def book(cents: int) -> None: ...


if __name__ == "__main__":
    book.options(ordered="account-4711").enqueue(1250)
    # endregion
    # region singleton
    book.options(singleton="account-42").enqueue(300)
    # endregion
    assert [(t.singleton_key, t.ordered) for t in default_client().list()] == [("account-4711", True), ("account-42", False)]
