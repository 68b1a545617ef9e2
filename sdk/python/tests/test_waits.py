"""Waits beyond those that have a long poll each."""

from __future__ import annotations

import asyncio
import gc
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

from rowlock import (
    Client,
    ClosedError,
    InvalidError,
    NewTask,
    NotFoundError,
    StateError,
    TaskOptions,
    UnavailableError,
    Worker,
    _aio,
    _member,
    _waits,
    _wire,
    task,
)
from tests.command import CommandTest
from tests.conformance import LONGEST, eventually

NO_ROUTE = 404, json.dumps({"code": 5, "status": "NOT_FOUND", "message": "no such route"}).encode()


@task(kind="same")
def same(n: int) -> int:
    return n


def tasks_asked_about(attempts: mock.Mock) -> set[str]:
    """Return the paths of the tasks that have had requests of their own, however often those were retried."""
    return {call.args[3].partition(":")[0] for call in attempts.call_args_list}


class ManyWaits(CommandTest):
    def add(self, count: int) -> list[Any]:
        return list(self.client.enqueue_many(NewTask("same", {"n": n}, TaskOptions(queue=self.queue)) for n in range(count)))

    def work(self, count: int) -> None:
        Worker([same], self.client, queues=[self.queue], max_tasks=count, heartbeat_process=False).run()

    def test_coroutines_need_few_connections(self) -> None:
        receipts = self.add(1300)

        async def main() -> list[int]:
            results = asyncio.gather(*(r.aresult(LONGEST) for r in receipts))
            await asyncio.to_thread(self.work, len(receipts))
            return await results

        with mock.patch.object(_aio, "_attempt", wraps=_aio._attempt) as attempts:
            self.assertEqual(asyncio.run(main()), list(range(len(receipts))))
        self.assertLess(len(tasks_asked_about(attempts)), 300)

    def test_connections_of_a_burst_are_closed_while_another_is_in_use(self) -> None:
        member = _member.Member(self.client._caller.route.members[0].endpoint, None)
        burst = [member.connect(LONGEST) for _ in range(3)]
        for connection in burst:
            member.release(connection)
        for connection in burst[:2]:
            connection.idle_since -= _member.IDLE
        with mock.patch.object(_wire.Connection, "close", autospec=True, side_effect=_wire.Connection.close) as close:
            self.assertIs(member.take(), burst[2])
            member.release(burst[2])
        self.assertEqual([call.args[0] for call in close.call_args_list], burst[:2])
        member.close()

    def test_threads_need_few_connections(self) -> None:
        receipts, started = self.add(600), threading.Barrier(601)

        def result(receipt: Any) -> Any:
            started.wait(LONGEST)
            return client.result(receipt.id, LONGEST)

        with (
            Client(self.server.address) as client,
            mock.patch.object(_wire.Connection, "__init__", autospec=True, side_effect=_wire.Connection.__init__) as connections,
            ThreadPoolExecutor(len(receipts)) as threads,
        ):
            results = threads.map(result, receipts)
            started.wait(LONGEST)
            eventually("the long polls have begun", lambda: connections.call_count >= 256)
            self.work(len(receipts))
            self.assertEqual(list(results), list(range(len(receipts))))
        self.assertLessEqual(connections.call_count, 300)

    def test_the_time_in_the_queue_of_lookups_counts_towards_the_timeout(self) -> None:
        with (
            Client(self.server.address) as client,
            mock.patch.object(client._waits.get()._short_calls, "_turns") as turns,
            mock.patch.object(client._caller, "call", wraps=client._caller.call) as call,
        ):
            turns.acquire.side_effect = lambda timeout: time.sleep(0.2) is None
            self.assertRaises(NotFoundError, client.wait, timeout=0.2, queue=self.queue, unique="missing")
        self.assertEqual(call.call_args.kwargs["retry_for"], _waits.SHORTEST_WAIT)

    def test_a_stream_of_waits_shares(self) -> None:
        receipts = self.add(1500)
        remaining = iter(receipts)

        async def consume() -> None:
            for receipt in remaining:
                await receipt.aresult(LONGEST)

        async def main() -> None:
            await asyncio.gather(*(consume() for _ in range(300)))

        self.work(len(receipts))
        with mock.patch.object(_aio, "_attempt", wraps=_aio._attempt) as attempts:
            asyncio.run(main())
        self.assertLess(len(tasks_asked_about(attempts)), 300)

    def test_an_attempt_that_fails_while_it_is_cancelled_logs_nothing(self) -> None:
        async def main() -> None:
            began, failed = asyncio.Event(), asyncio.Event()

            async def attempt(*_: Any) -> None:
                try:
                    began.set()
                    await asyncio.Event().wait()
                except asyncio.CancelledError:  # as aiohttp does if its own timeout ends at the same moment
                    failed.set()
                    raise OSError from None

            with mock.patch.object(_aio, "_attempt", attempt):
                wait = asyncio.ensure_future(self.client.await_task("1"))
                await began.wait()
                wait.cancel()
                await failed.wait()

        with self.assertNoLogs("asyncio"):
            asyncio.run(main())
            gc.collect()


class SharedWaits(CommandTest):
    """No wait has a long poll."""

    def setUp(self) -> None:
        super().setUp()
        patch = mock.patch("rowlock._waits.MAX_LONG_POLLS", 0)
        patch.start()
        self.addCleanup(patch.stop)
        self.polls = 0
        self.reply: tuple[int, bytes] | None = None

    def connect(self, **options: Any) -> Client:
        def intercept(path: str, _: bytes) -> tuple[int, bytes] | None:
            self.polls += path == "/v1/tasks:poll"
            return self.reply if path == "/v1/tasks:poll" else None

        client = Client(self.proxy(intercept), **options)
        self.addCleanup(client.close)
        return client

    def check_waits_end_one_by_one(self, asynchronous: bool) -> None:
        client, ends, stays = self.connect(), self.enqueue(same, 1).id, self.enqueue(same, 2).id

        def wait(*arguments: Any) -> Any:
            return asyncio.run(client.await_task(*arguments)) if asynchronous else client.wait(*arguments)

        with ThreadPoolExecutor(3) as threads, client:
            ended, closed = threads.submit(wait, ends), threads.submit(wait, stays)
            checkpoint = threads.submit(client.wait_for_checkpoint, ends, "status")
            self.assertRaises(NotFoundError, wait, "00000000ZZZZZ")
            self.assertRaises(InvalidError, wait, "no ID")
            self.assertRaisesRegex(TimeoutError, "still pending", wait, stays, 0.05)
            self.client.cancel(ends)
            self.assertEqual((ended.result(LONGEST).state, wait(ends, 0).state), ("cancelled", "cancelled"))
            self.assertIsInstance(checkpoint.exception(LONGEST), StateError)
        self.assertIsInstance(closed.exception(), ClosedError)

    def test_waits_end_one_by_one(self) -> None:
        for self.reply in (None, NO_ROUTE):
            for asynchronous in (False, True):
                with self.subTest(reply=self.reply, asynchronous=asynchronous):
                    self.check_waits_end_one_by_one(asynchronous)

    def test_polls_back_off(self) -> None:
        self.assertRaises(TimeoutError, self.connect().wait, self.enqueue(same, 1).id, 3)
        self.assertLessEqual(self.polls, 20)

    def test_an_outage(self) -> None:
        self.reply, waiting = (502, b""), self.enqueue(same, 1).id
        self.assertRaises(TimeoutError, self.connect().wait, waiting, 0.05)
        self.assertRaises(TimeoutError, asyncio.run, self.connect().await_task(waiting, 0.05))
        self.assertRaises(UnavailableError, self.connect(retry_for=0).wait, waiting)

    def test_a_cancelled_wait_is_no_longer_polled_for(self) -> None:
        waiting, others = self.connect().await_task(self.enqueue(same, 1).id), set(threading.enumerate())
        self.assertRaises(asyncio.TimeoutError, asyncio.run, asyncio.wait_for(waiting, 0.1))
        eventually("the poller has ended", lambda: all(t.name != "rowlock-waits" for t in set(threading.enumerate()) - others))
