"""What a handler inherits from its definition and from its worker's setup."""

import contextlib
import contextvars
import decimal
import unittest
from unittest import mock

from rowlock import Client, InvalidError, Worker, combine, task, testing
from tests.server import Server


class Definitions(unittest.TestCase):
    def test_another_decorator_cannot_replace_a_method(self):
        def welcome(user: int) -> None: ...

        vars(welcome).update(dict.fromkeys(("enqueue", "options", "new", "delay"), mock.sentinel.other))
        made = task(welcome)
        with testing.memory() as tasks:
            made.options(priority=1).enqueue(7)
            tasks.assert_enqueued(made, user=7)
        self.assertIs(made.delay, mock.sentinel.other)
        self.assertIs(made.__wrapped__, welcome)

    def test_a_middleware_that_would_fail_every_task_is_refused(self):
        def generator(_):
            yield

        handler = task(kind="wrapped")(lambda: None)
        for wrong in ("app:session", contextlib.nullcontext(), contextlib.contextmanager(generator)(None), generator):
            with self.subTest(wrong):
                self.assertRaises(InvalidError, Worker, [handler], middleware=[wrong])
                self.assertRaises(InvalidError, testing.run, handler.new(), middleware=[wrong])
                self.assertRaises(InvalidError, setattr, testing.Memory(), "middleware", [wrong])


@combine(size=2)
def precisions(items):
    return [decimal.getcontext().prec] * len(items)


@task
def precision():
    found = [decimal.getcontext().prec, precisions(None)]
    decimal.getcontext().prec = 1  # no other task may see this
    return found


@task
async def async_precision():
    return [decimal.getcontext().prec] * 2


class DecimalContext(unittest.TestCase):
    def assert_precision(self, want, hook):
        server = Server()
        self.addCleanup(server.remove)
        with Client(server.address) as client:
            receipts = client.enqueue_many([precision.new(), precision.new(), async_precision.new()])
            handlers = [precision, async_precision]
            worker = Worker(handlers, client, concurrency=1, on_start=[hook], until_empty=True, heartbeat_process=False)
            contextvars.Context().run(worker.run)
            self.assertEqual([receipt.result(10) for receipt in receipts], [[want] * 2] * 3)

    def test_a_start_hook_sets_it(self):
        self.assert_precision(5, lambda: setattr(decimal.getcontext(), "prec", 5))

    def test_an_async_start_hook_sets_it(self):
        async def hook():
            decimal.setcontext(decimal.Context(prec=6))

        self.assert_precision(6, hook)

    def test_a_program_sets_only_the_default_context(self):
        def hook():
            decimal.Decimal(1) / 3  # this thread now has its own context
            decimal.DefaultContext.prec = 7

        self.addCleanup(setattr, decimal.DefaultContext, "prec", decimal.DefaultContext.prec)
        self.assert_precision(7, hook)

    def test_a_test_passes_on_its_own(self):
        with decimal.localcontext(decimal.Context(prec=8)):
            self.assertEqual(testing.run(async_precision.new()).result, b"[8,8]")
