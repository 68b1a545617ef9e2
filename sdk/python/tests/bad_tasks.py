"""The handlers for a run of sdk/conformance/combine.json, which BAD_TASKS has. They log the attempts of each call on a line."""

import json
import os
import signal
from collections import Counter

from rowlock import Permanent, combine, current_task, steps, task

RUN = json.loads(os.environ["BAD_TASKS"])
step_attempts = Counter()


def call(items):
    with open(RUN["log"], "a") as log:
        log.write(" ".join(str(attempt) for _, attempt in items) + "\n")
    for number, _ in items:
        if number in RUN["bad"] and RUN["how"] == "crash":
            os.kill(os.getpid(), signal.SIGKILL)
        if number in RUN["bad"]:
            raise Permanent("a bad item") if number == RUN["bad"][0] else KeyError("a bad item")


submit = combine(size=RUN["size"])(call)


@combine(size=RUN["size"])
async def asubmit(items):
    call(items)


def item_of(number):
    if RUN["how"] == "throw in a step":
        step_attempts[number] += 1
        return number, step_attempts[number]
    running = current_task()
    return number, "crashed" if running.worker_deaths > 1 else running.attempt - running.worker_deaths


@task(kind="sync", retry_on=OSError)
def in_thread(number: int) -> None:
    if RUN["how"] == "throw in a step":
        steps.run("call", lambda: submit(item_of(number)), max_attempts=3, final=KeyError)
    else:
        submit(item_of(number))


@task(kind="async", retry_on=OSError)
async def on_loop(number: int) -> None:
    if RUN["how"] == "throw in a step":
        await steps.arun("call", lambda: asubmit(item_of(number)), max_attempts=3, final=KeyError)
    else:
        await asubmit(item_of(number))
