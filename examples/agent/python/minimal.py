"""An agent without a framework. Run `python -m rowlock worker minimal`."""

from typing import Any

from openai import pydantic_function_tool
from rowlock import steps, task

from llm import MODEL, Message, connect, message_of
from payments import refund_order
from tools import Refund


# region agent
async def ask(messages: list[Any]) -> Message:
    async with connect() as openai:
        tools = [pydantic_function_tool(Refund, name="refund")]
        return message_of(await openai.chat.completions.create(model=MODEL, messages=messages, tools=tools))


@task(queue="support", kind="support")
async def support(user: str, question: str) -> str:
    messages: list[Message] = [{"role": "user", "content": question}]
    for turn in range(8):
        reply = await steps.arun(f"model/{turn}", ask, messages)
        messages.append(reply)
        if "tool_calls" not in reply:
            return str(reply["content"])
        for call in reply["tool_calls"]:
            order = Refund.model_validate_json(call["function"]["arguments"]).order
            name = f"{turn}/{call['id']}/refund/{order}"
            result = "The refund was rejected."
            if await steps.await_signal(f"{name}/approval", "1d", into=bool):
                result = await steps.arun(name, refund_order, user, order)
            messages.append({"role": "tool", "tool_call_id": call["id"], "content": result})
    return "The answer needs too many tool calls."
    # endregion
