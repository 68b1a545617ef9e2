"""Clients in processes that were forked without Python's hooks, as uWSGI does, and responses that belong to other requests."""

import asyncio
import http.client
import textwrap
from unittest import mock

from rowlock import Client, UnknownOutcomeError, _wire
from tests.command import CommandTest

PRELUDE = """
import asyncio, ctypes, os, signal, sys, traceback, rowlock

client, queue = rowlock.default_client(), sys.argv[1]

def fork(function):
    if pid := ctypes.PyDLL(None).fork():
        return pid
    try:
        signal.alarm(60)
        function()
        os._exit(0)
    except BaseException:
        traceback.print_exc()
        os._exit(1)

def join(*children):
    assert [os.waitpid(pid, 0)[1] for pid in children] == [0] * len(children)
"""


class Forks(CommandTest):
    def check(self, program):
        self.assert_exits(self.python("-c", PRELUDE + textwrap.dedent(program), self.queue))

    def test_each_process_has_its_own_connections_and_producer_session(self):
        self.check("""
            def produce():
                for n in range(20):
                    payload = [os.getpid(), n]
                    assert client.get(client.enqueue("x", payload, queue=queue).id).decode_payload() == payload

            def own_connection():
                client.enqueue("x", queue=queue)
                return client._caller.route.current._idle[-1].socket.getsockname()

            produce()
            parents = own_connection()

            def child():
                assert own_connection() != parents
                produce()

            children = [fork(child) for _ in range(3)]
            produce()
            join(*children)
            assert own_connection() == parents
        """)
        self.assertEqual(self.client.queues.get(self.queue).pending, 5 * 20 + 5)

    def test_a_child_neither_uses_nor_closes_the_asyncio_connections_of_its_parent(self):
        self.check("""
            loop = asyncio.new_event_loop()
            loop.run_until_complete(client.aenqueue("x", queue=queue))
            from rowlock import _aio
            parents = loop.run_until_complete(_aio._pool())

            def child():
                asyncio.run(client.aenqueue("x", queue=queue))
                _aio._at_exit()
                assert not parents.session.closed

            join(fork(child))
            loop.run_until_complete(client.aenqueue("x", queue=queue))
        """)

    def test_locks_that_the_parent_held_are_free(self):
        self.check("""
            def child():
                rowlock.default_client().enqueue("x", 1, queue=queue)
                client.codec._fresh()

            with sys.modules["rowlock.client"].clients._lock, client.codec._lock, client._producer._delivery._doubts._lock:
                join(fork(child))
        """)

    def test_an_inherited_watch_gets_its_own_stream(self):
        self.check("""
            watch = client.watch(queue=queue)
            first = client.enqueue("x", queue=queue).id

            def child():
                assert next(watch).task_id == first
                watch.close()

            join(fork(child), fork(watch.close))
            watch._open = None  # the parent must not need to reconnect
            second = client.enqueue("x", queue=queue).id
            assert [next(watch).task_id for _ in range(2)] == [first, second]
        """)

    def test_the_server_echoes_the_header(self):
        connection = http.client.HTTPConnection(self.server.address)
        self.addCleanup(connection.close)
        connection.request("GET", "/v1/tasks/0", headers={_wire.ECHO: "mine"})
        self.assertEqual(connection.getresponse().headers[_wire.ECHO], "mine")

    def test_the_response_to_another_request_is_never_returned(self):
        replies = []
        other = (200, b'{"results":[{"task_id":"0000000000OTHER"}]}', (_wire.ECHO, "another"))
        address = self.proxy(lambda path, _: replies.pop() if replies and path != "/v1/status" else None)
        for parser in (_wire.httptools, None):
            with mock.patch.object(_wire, "httptools", parser), Client(address) as client, Client(address, retry_for=0) as once:
                for enqueue in (client.enqueue, lambda *a, **k: asyncio.run(client.aenqueue(*a, **k))):
                    replies.append(other)
                    self.assertEqual(self.client.get(enqueue("x", queue=self.queue).id).queue, self.queue)
                replies.append(other)
                with self.assertRaisesRegex(UnknownOutcomeError, "belongs to another request"):
                    once.enqueue("x")
