"""An agent on the OpenAI Agents SDK. Run `python -m rowlock worker openai_agents`."""

from typing import Any, NamedTuple

from agents import Agent, ModelResponse, OpenAIChatCompletionsModel, RunConfig, Runner, function_tool
from agents.exceptions import MaxTurnsExceeded, ModelBehaviorError, UserError
from agents.tool_context import ToolContext
from openai import APIStatusError, RateLimitError
from pydantic import TypeAdapter
from rowlock import Permanent, SignalTimeout, StepFailed, steps, task

import tools
from llm import MODEL, connect
from payments import refund_order, retry_after

# region recipe
RESPONSE = TypeAdapter(ModelResponse)


class DurableModel(OpenAIChatCompletionsModel):
    """Makes each request a step. Create one in each call of the handler."""

    turn = -1

    async def get_response(self, *args: Any, **kwargs: Any) -> ModelResponse:
        send = super().get_response

        async def request() -> Any:
            try:
                return RESPONSE.dump_python(await send(*args, **kwargs), mode="json", exclude_unset=True)
            except RateLimitError as error:
                raise retry_after(error.response.headers.get("Retry-After", "")) from error
            except APIStatusError as error:
                if error.response.is_server_error or error.status_code in (408, 409):
                    raise
                raise Permanent(error) from error

        self.turn += 1
        return RESPONSE.validate_python(await steps.arun(f"model/{self.turn}", request, max_attempts=5, timeout="5m"))


class Run(NamedTuple):
    user: str
    model: DurableModel


def name_of(call: ToolContext[Run]) -> str:
    return f"{call.context.model.turn}/{call.tool_call_id}"  # some models reuse IDs


def tell_model(_: object, error: Exception) -> str:
    """Give the model only the errors that every replay repeats. Any other, such as TaskCancelled, ends the loop."""
    if isinstance(error, (StepFailed, SignalTimeout, ModelBehaviorError)):
        return f"The tool failed: {error}"
    raise error


@function_tool(failure_error_function=tell_model)
async def list_orders(call: ToolContext[Run], limit: int) -> str:
    """List the user's latest orders."""
    return await steps.arun(name_of(call), tools.list_orders, call.context.user, min(limit, 100), max_attempts=3)


@function_tool(failure_error_function=tell_model)
async def refund(call: ToolContext[Run], order: int) -> str:
    """Refund an order."""
    name = f"{name_of(call)}/refund/{order}"
    if not await steps.await_signal(f"{name}/approval", "1d", into=bool):
        return "The refund was rejected."
    return await steps.arun(name, refund_order, call.context.user, order, max_attempts=3)


@task(queue="support", kind="support")
async def support(user: str, question: str) -> str:
    async with connect() as openai:
        run = Run(user, DurableModel(MODEL, openai))
        agent = Agent[Run]("support", model=run.model, tools=[list_orders, refund])
        try:
            result = await Runner.run(agent, question, context=run, max_turns=8, run_config=RunConfig(tracing_disabled=True))
        except (MaxTurnsExceeded, ModelBehaviorError) as error:
            raise Permanent(error) from error
        except UserError as error:  # the framework wraps what tell_model raises
            raise error.__cause__ or error from None
    return str(result.final_output)
    # endregion
