"""Calls the model. Each call is a task, so that the rate limit of the queue `model` counts requests."""

import os
from typing import Any

from openai import AsyncOpenAI, DefaultAsyncHttpxClient, RateLimitError
from openai.lib.streaming.chat import ChatCompletionStreamState
from openai.types.chat import ChatCompletion
from rowlock import Snooze, steps, task

from tools import TOOLS

Message = dict[str, Any]
MODEL = os.environ.get("OPENAI_MODEL", "stand-in")
OPTIONS: dict[str, Any] = {"model": MODEL, "tools": TOOLS, "max_completion_tokens": 1000}


def connect() -> AsyncOpenAI:
    # Rowlock does the retries. Those of the client would bypass the rate limit.
    if os.environ.get("OPENAI_BASE_URL"):
        return AsyncOpenAI(max_retries=0)
    stand_in = f"http://127.0.0.1:{int(os.environ.get('STAND_IN_PORT', '8001'))}/v1"
    return AsyncOpenAI(max_retries=0, base_url=stand_in, api_key="none", http_client=DefaultAsyncHttpxClient(trust_env=False))


# region model
@task(queue="model", kind="ask_model")
async def ask_model(messages: list[Message]) -> Message:
    return await steps.arun("answer", complete, messages, max_attempts=3, timeout="5m")


async def complete(messages: list[Any]) -> Message:
    state = ChatCompletionStreamState()
    try:
        async with connect() as openai:
            async for chunk in await openai.chat.completions.create(messages=messages, stream=True, **OPTIONS):
                state.handle_chunk(chunk)
                steps.stream(chunk.choices[0].delta.content if chunk.choices else None)
    except RateLimitError as error:
        delay = error.response.headers.get("Retry-After", "")
        raise Snooze(int(delay) if delay.isdigit() else 10, hold_key=True, reason="429") from error
    return message_of(state.current_completion_snapshot)
    # endregion


def message_of(completion: ChatCompletion) -> Message:
    """Return the fields of a reply that the next request needs."""
    choice = completion.choices[0]
    if not choice.finish_reason:
        raise ConnectionError("the model's answer was cut off")
    message: Message = {"role": "assistant", "content": choice.message.content or ""}
    if calls := choice.message.tool_calls:
        fields: Any = {"id": True, "type": True, "function": {"name", "arguments"}}
        message["tool_calls"] = [call.model_dump(include=fields) for call in calls]
    return message
