"""The examples of docs/guides/steps-limiters.md."""

import asyncio

from rowlock import Permanent, default_client, steps, task

sending: set[str] = set()


async def mail(user: str) -> None:
    sending.add(user)
    if len(sending) > 5:
        raise Permanent("more than five at once")
    await asyncio.sleep(0.02)
    sending.remove(user)


# region limit
@task
async def newsletter(users: list[str]) -> None:
    slots = asyncio.Semaphore(5)

    async def send(user: str) -> None:
        async with slots:
            await mail(user)

    await asyncio.gather(*(steps.arun(f"mail/{user}", send, user) for user in users))


# endregion
if __name__ == "__main__":
    receipt = newsletter.enqueue(list("abcdefgh"))
    receipt.result()
    assert len(default_client().steps(receipt.id)) == 8
