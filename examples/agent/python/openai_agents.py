"""An agent on the OpenAI Agents SDK. Run `python -m rowlock worker openai_agents`."""

from typing import Any

from agents import Agent, ModelBehaviorError, ModelResponse, OpenAIChatCompletionsModel, RunConfig, Runner, UserError, function_tool
from agents.tool_context import ToolContext
from openai import RateLimitError
from pydantic import TypeAdapter
from rowlock import SignalTimeout, StepFailed, steps, task

import tools
from llm import MODEL, connect
from payments import refund_order, retry_after

# region recipe
RESPONSE = TypeAdapter(ModelResponse)


class DurableModel(OpenAIChatCompletionsModel):
    """Makes each request a step. Create one in each call of the handler."""

    requests = 0

    async def get_response(self, *args: Any, **kwargs: Any) -> ModelResponse:
        send = super().get_response

        async def request() -> Any:
            try:
                return RESPONSE.dump_python(await send(*args, **kwargs), mode="json", exclude_unset=True)
            except RateLimitError as error:
                raise retry_after(error.response.headers.get("Retry-After", "")) from error

        name = f"model/{self.requests}"
        self.requests += 1
        return RESPONSE.validate_python(await steps.arun(name, request, max_attempts=5, timeout="5m"))


def tell_model(_: object, error: Exception) -> str:
    """Give the model only the errors that every replay repeats. Any other, such as TaskCancelled, ends the loop."""
    if isinstance(error, (StepFailed, SignalTimeout, ModelBehaviorError)):
        return f"The tool failed: {error}"
    raise error


@function_tool(failure_error_function=tell_model)
async def list_orders(call: ToolContext[str], limit: int) -> str:
    """List the user's latest orders."""
    return await steps.arun(call.tool_call_id, tools.list_orders, call.context, min(limit, 100), max_attempts=3)


@function_tool(failure_error_function=tell_model)
async def refund(call: ToolContext[str], order: int) -> str:
    """Refund an order."""
    name = f"{call.tool_call_id}/refund/{order}"
    if not await steps.await_signal(f"{name}/approval", "1d", into=bool):
        return "The refund was rejected."
    return await steps.arun(name, refund_order, call.context, order, max_attempts=3)


@task(queue="support", kind="support")
async def support(user: str, question: str) -> str:
    async with connect() as openai:
        agent = Agent[str]("support", model=DurableModel(MODEL, openai), tools=[list_orders, refund])
        try:
            result = await Runner.run(agent, question, context=user, run_config=RunConfig(tracing_disabled=True))
        except UserError as error:  # the framework wraps what tell_model raises
            raise error.__cause__ or error from None
    return str(result.final_output)
    # endregion
