"""A support agent. Each chat is one task. Run `python -m rowlock worker agent`."""

import json
from dataclasses import dataclass
from typing import Any

from rowlock import ChildFailed, SignalTimeout, StepFailed, current_task, steps, task

from llm import Message, ask_model
from tools import NEED_APPROVAL, mistake_in, run_tool

View = steps.Cursor[dict[str, Any]]  # what the page shows


@dataclass
class History:
    turn: int
    messages: list[Message]


# region chat
@task(queue="chat", kind="chat")
def chat() -> None:
    history = steps.checkpoint("history", History(0, []))
    view: View = steps.checkpoint("view", {})
    turn, messages = history.value.turn, list(history.value.messages)
    while True:
        view.save({"messages": messages})
        try:
            text = steps.receive(f"turn/{turn}/message", "inbox", "1d", into=str)
        except SignalTimeout:
            return
        if text == "/end":
            return
        if steps.patched(f"turn/{turn}/audit"):  # a later version added this step
            steps.run(f"turn/{turn}/audit", audit, text)
        messages.append({"role": "user", "content": text})
        answer(turn, messages, view)
        turn += 1
        if turn % 5 == 0:
            messages = recent(messages)
            history.save(History(turn, messages), forget="turn/")
    # endregion


def answer(turn: int, messages: list[Message], view: View) -> None:
    """Append the model's replies and the results of its tool calls, until it calls no more tools."""
    for number in range(8):
        name = f"turn/{turn}/{number}"
        try:
            child = steps.spawn(f"{name}/model", ask_model.options(labels=current_task().labels), messages)
            stop = steps.signal(f"{name}/stop", mailbox=f"stop/{turn}")
            view.save({"messages": messages, "turn": turn, "answering": child.id})
            stopped = steps.first(f"{name}/first", [stop, child]) is stop  # cancels the loser
            reply = note("Stopped.") if stopped else child.result()
        except ChildFailed:
            reply = note("The model is not available.")
        messages.append(reply)
        if not reply.get("tool_calls"):
            return
        for call in reply["tool_calls"]:
            result = use_tool(f"{name}/{call['id']}", call["function"], messages, view)
            messages.append({"role": "tool", "tool_call_id": call["id"], "content": result})
    messages.append(note("The answer needs too many tool calls."))


def use_tool(call: str, function: dict[str, str], messages: list[Message], view: View) -> str:
    tool, arguments = function["name"], function["arguments"]
    try:
        if mistake := mistake_in(tool, arguments):
            return mistake
        if tool in NEED_APPROVAL:
            view.save({"messages": messages, "approval": {"call": call, "question": f"Run {tool} with {arguments}?"}})
            if not steps.wait(f"{call}/approval", "1d", into=bool):
                return "The user rejected the call."
            view.save({"messages": messages})
        return steps.run(call, run_tool, tool, arguments, max_attempts=3)
    except SignalTimeout:
        return "The user did not approve the call in time."
    except StepFailed:
        return "The tool failed."


def audit(text: str) -> None:
    print(f"audit: a message of {len(text)} characters", flush=True)


def note(text: str) -> Message:
    return {"role": "assistant", "content": f"({text})"}


def recent(messages: list[Message]) -> list[Message]:
    """Return the latest turns that fit in 50,000 characters, because a checkpoint and a model's input are limited."""
    starts = (i for i, message in enumerate(messages) if message["role"] == "user")
    return next((messages[i:] for i in starts if len(json.dumps(messages[i:])) <= 50_000), [])
