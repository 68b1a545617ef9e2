"""The SDK recognizes its own coroutines in a handler's asyncio tasks."""

import inspect
import unittest

from rowlock import steps
from rowlock._steps import stacks


class Stacks(unittest.TestCase):
    def test_gather_of_knows_the_module_of_every_async_call(self) -> None:
        owners = (steps, steps.Child, steps.Cursor, steps.Handle)
        calls = [call for owner in owners for _, call in inspect.getmembers(owner, inspect.iscoroutinefunction)]
        modules = {call.__globals__["__name__"] for call in calls if call is not steps._arun}
        self.assertEqual(modules, set(stacks._STEP_CALLS))
