"""Examples of docs/guides/workers.md."""

from rowlock import current_task, task


# region worker
# Save as app.py, and run: python -m rowlock worker app --concurrency 8
@task(queue="mail")
def send_email(to: str) -> str:  # or async def
    print("task", current_task().id, "attempt", current_task().attempt)
    return f"sent to {to}"


# endregion

if __name__ == "__main__":
    assert send_email.enqueue("ada").result(timeout=30) == "sent to ada"
