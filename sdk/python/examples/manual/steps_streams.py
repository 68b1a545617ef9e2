"""The examples of docs/guides/steps-streams.md."""

import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from rowlock import default_client, steps, task


def ask_model(question: str) -> Iterator[str]:
    """The question is the path of a file, which the reader creates once it has the first word."""
    yield "Hello"
    while not Path(question).exists():
        time.sleep(0.02)
    yield ", world"


# region write
def generate(question: str) -> str:
    answer = ""
    for piece in ask_model(question):
        steps.stream(piece)  # also in an async function, without await
        answer += piece
    return answer


@task
def chat(question: str) -> None:
    steps.run("answer", generate, question)


# endregion
if __name__ == "__main__":
    directory, shown = tempfile.TemporaryDirectory(), list[str]()
    gate, client = Path(directory.name, "gate"), default_client()
    task_id = chat.enqueue(str(gate)).id

    def show(text: str) -> None:
        shown.append(text)
        gate.touch()

    # region read
    text = ""
    for event in client.stream(task_id, "answer"):  # in asyncio: async for, with client.astream
        if event.type == "text":
            text += event.text
        elif event.type == "restart":
            text = ""
        elif event.result:
            text = event.result.decode(str)
        show(text)
    # endregion
    assert (shown[0], shown[-1]) == ("Hello", "Hello, world")
