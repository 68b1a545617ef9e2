"""Steps stream text through a real server."""

import asyncio
import json
import threading
import unittest
from pathlib import Path
from unittest import mock

from rowlock import Client, NotFoundError, StateError, Worker, _aio, steps, task, testing
from rowlock._worker import stream_sender
from tests import streaming
from tests.command import CommandTest
from tests.conformance import LONGEST, eventually

FIRST = "Grüß 🚣"


def read(events, length):
    """Return the next text of a length, and the position after it."""
    text = ""
    while len(text) < length:
        event = next(events)
        assert event.type == "text", event
        text += event.text
    return text, event.position


class StreamTest(CommandTest):
    def start(self, client=None, **options):
        handlers = [streaming.blocking, streaming.flaky, streaming.turns, streaming.overdue, streaming.verbose, streaming.ends]
        worker = Worker(handlers, client or self.client, queues=[self.queue], heartbeat_process=False, **options)
        thread = threading.Thread(target=worker.run)
        thread.start()
        self.addCleanup(thread.join, LONGEST)
        self.addCleanup(worker.stop)
        self.addCleanup(self.open, "0", "1", "2")

    def connect(self, intercept):
        client = Client(self.proxy(intercept))
        self.addCleanup(client.close)
        return client

    def gate(self, name=""):
        return str(self.directory / f"gate{name}")

    def open(self, *names):
        for name in names:
            Path(self.gate(name)).touch()

    def assert_answers(self, events, name=""):
        self.assertEqual(read(events, len(FIRST))[0], FIRST)
        self.open(name + "1")
        self.assertEqual(read(events, 6)[0], " again")
        self.open(name + "2")
        self.assert_result(events)

    def assert_result(self, events):
        self.assertEqual([(e.type, e.result and e.result.decode()) for e in events], [("result", "done")])


class Streams(StreamTest):
    def test_every_kind_of_step_in_child_processes(self):
        self.worker("--processes", "2", target="tests.streaming")
        kinds = {streaming.blocking: ("plain", "timeout", "pool", "candidate"), streaming.asynchronous: ("plain", "thread")}
        for handler, how in [(h, how) for h in kinds for how in kinds[h]]:
            with self.subTest(name := handler.kind + how):
                task_id = self.enqueue(handler, self.gate(name), how).id
                self.assert_answers(self.client.stream(task_id, "answer"), name)
                self.assertEqual(self.client.output(task_id), "")
                self.assert_result(self.client.stream(task_id, "answer"))

    def test_a_retry_restarts_the_text_and_a_reader_resumes(self):
        self.start()
        task_id = self.enqueue(streaming.flaky, self.gate()).id
        text, position = read(self.client.stream(task_id, "answer"), 5)
        self.assertEqual(text, "wrong")
        self.open("0")
        events = self.client.stream(task_id, "answer", after=position)
        self.assertEqual(next(events).type, "restart")
        self.assert_answers(events)

    def test_a_later_iteration(self):
        self.start()
        task_id = self.enqueue(streaming.turns, self.gate()).id
        eventually("the second turn", lambda: [s.name for s in self.client.steps(task_id) if s.value == b"1"] == ["turn"])
        self.assert_answers(self.client.stream(task_id, "answer"))

    def test_a_run_ends_at_its_limit_and_frees_its_memory(self):
        with mock.patch.object(stream_sender, "MAX_TOTAL", 3 << 19):
            self.start()
            for name in "ab":
                events = self.client.stream(self.enqueue(streaming.verbose, self.gate(name)).id, "answer")
                self.addCleanup(self.open, name + "1")
                self.assertEqual(read(events, (1 << 20) // 3)[0], "€" * ((1 << 20) // 3))
                self.open(name + "1")
                self.assertEqual([e.type for e in events], ["result"])

    def test_a_refused_stream_does_not_fail_the_step(self):
        refusals = []
        self.start(self.connect(lambda path, _: refusals.append(1) or (413, b"") if path == "/v1/streams/write" else None))
        task_id = self.enqueue(streaming.blocking, self.gate()).id
        eventually("a refusal", lambda: refusals)
        self.open("1", "2")
        self.assert_result(self.client.stream(task_id, "answer"))

    def assert_only_the_result_arrives(self, **options):
        with mock.patch.object(stream_sender.StreamSender, "opener") as opener:
            self.start(**options)
            self.open("1", "2")
            self.assert_result(self.client.stream(self.enqueue(streaming.blocking, self.gate()).id, "answer"))
        opener.assert_not_called()

    def test_a_worker_that_sends_no_output_sends_no_text(self):
        self.assert_only_the_result_arrives(send_output=False)

    def test_an_abandoned_function_sends_nothing(self):
        writes = []
        self.start(self.connect(lambda path, body: writes.extend(json.loads(body)["writes"]) if "/streams/" in path else None))
        self.assert_answers(self.client.stream(self.enqueue(streaming.overdue, self.gate()).id, "answer"))
        self.assertEqual({w["step"] for w in writes}, {"answer"})

    def test_async_readers_wait_on_the_server_and_can_be_cancelled(self):
        self.start()
        task_id = self.enqueue(streaming.blocking, self.gate()).id

        async def follow(step, texts, i):
            async for event in self.client.astream(task_id, step):
                texts[i] = event.result.decode() if event.result else texts[i] + event.text

        async def main():
            texts = [""] * 5
            idle = asyncio.create_task(follow("never", texts, 0))
            readers = asyncio.gather(*(follow("answer", texts, i) for i in range(5)))
            await asyncio.to_thread(eventually, "the first text", lambda: texts == [FIRST] * 5)
            idle.cancel()
            await asyncio.wait([idle])
            self.assertTrue(idle.cancelled())
            self.open("1", "2")
            await readers
            self.assertEqual(texts, ["done"] * 5)

        with mock.patch.object(_aio, "MAX_LONG_POLLS", 0), mock.patch.object(_aio, "MAX_CALLS", 0):
            asyncio.run(asyncio.wait_for(main(), LONGEST))

    def test_a_read_without_a_result(self):
        self.start()
        for reason in ("step_failed", "task_ended", "value_omitted"):
            with self.subTest(reason), self.assertRaises(StateError) as raised:
                list(self.client.stream(self.enqueue(streaming.ends, reason).wait(LONGEST).id, "answer"))
            self.assertEqual(raised.exception.reason, reason)
        self.assertRaises(NotFoundError, list, self.client.stream("00000000ZZZZZ", "answer"))


class Outage(StreamTest):
    def test_the_text_continues_after_the_server_has_lost_it(self):
        self.start()
        task_id = self.enqueue(streaming.blocking, self.gate()).id
        impatient = Client(self.server.address, retry_for=0)
        self.addCleanup(impatient.close)
        events = impatient.stream(task_id, "answer")
        self.assertEqual(read(events, len(FIRST))[0], FIRST)
        self.server.kill()
        self.open("1")
        restart = threading.Thread(target=self.server.start)
        restart.start()
        self.addCleanup(restart.join)
        self.assertEqual(read(events, 6)[0], " again")
        self.assertEqual(read(self.client.stream(task_id, "answer"), len(FIRST) + 6)[0], FIRST + " again")
        self.open("2")
        self.assert_result(events)


class InMemory(unittest.TestCase):
    def test_a_handler_streams_and_a_reader_is_refused(self):
        @task
        def greet(text: str | int) -> None:
            steps.run("answer", steps.stream, text, max_attempts=1)

        self.assertIn("stream takes a str, not int", testing.run(greet.new(1)).error)
        with testing.memory() as memory:
            receipt = greet.enqueue("hello")
            self.assertEqual(receipt.wait().state, "completed")
            self.assertRaisesRegex(NotImplementedError, "rowlock_server", list, memory.client.stream(receipt.id, "answer"))
