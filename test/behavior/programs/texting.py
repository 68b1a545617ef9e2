"""The application of services.sh in Python. As a program, it enqueues the tasks."""
# ruff: noqa: D103

from rowlock import combine, default_client, task


@combine(size=2, wait="1m")
def send(users: list[int]) -> list[str]:
    return [f"{user} of {len(users)}" for user in users]


@task(queue="texts", kind="text", give_up_after="5m")
def text(user: int) -> str:
    return send(user)


if __name__ == "__main__":
    default_client().queues.set("texts", breaker="kind")
    for user in 1, 2:
        text.options(cost=3).enqueue(user)
