"""Details of the Python transport. The policy that all SDKs share is tested by sdk/conformance/transport."""

import asyncio
import concurrent.futures
import contextlib
import itertools
import os
import random
import socket
import subprocess
import sys
import threading
import unittest
from pathlib import Path
from unittest import mock

from rowlock import Client, InvalidError, NewTask, PartialError, UnavailableError, UnknownOutcomeError, _member, _wire
from rowlock._config import parse_address, proxy_for
from tests.server import Server


class Proxies(unittest.TestCase):
    def proxy(self, address, **environment):
        return proxy_for(parse_address(address, "http"), environment)

    def test_the_scheme_selects_the_variable(self):
        environment = {"HTTP_PROXY": "plain:3128", "https_proxy": "http://ada:p%40ss@secure"}
        self.assertEqual(str(self.proxy("n1", **environment)), "http://plain:3128")
        secure = self.proxy("https://n1", **environment)
        self.assertEqual((str(secure), secure.headers), ("http://secure:80", {"Proxy-Authorization": "Basic YWRhOnBAc3M="}))
        self.assertIsNone(self.proxy("n1", REQUEST_METHOD="GET", **environment))

    def test_exceptions(self):
        exceptions = "example.com, .internal,n2:8080 10.0.0.0/8,fd00::1"
        for address in (
            "localhost",
            "127.0.0.2",
            "::1",
            "example.com",
            "a.example.com",
            "a.internal",
            "n2:8080",
            "10.1.2.3",
            "fd00::1",
        ):
            self.assertIsNone(self.proxy(address, HTTP_PROXY="p", NO_PROXY=exceptions), address)
        for address in ("badexample.com", "n2", "192.0.2.1", "fd00::2"):
            self.assertIsNotNone(self.proxy(address, HTTP_PROXY="p", NO_PROXY=exceptions), address)
            self.assertIsNone(self.proxy(address, HTTP_PROXY="p", no_proxy="*"), address)

    def test_an_unsupported_proxy_is_reported_without_its_password(self):
        with self.assertLogs("rowlock") as logs:
            self.assertIsNone(self.proxy("n1", HTTP_PROXY="socks5://ada:secret@p"))
        self.assertNotIn("secret", logs.output[0])


class Probes(unittest.TestCase):
    def test_a_slow_server_extends_the_timeout_and_a_frozen_one_does_not(self):
        for took, timeout in ((1.5, 6), (3.5, _member.URGENT_PROBE_TIMEOUT)):
            member = _member.Member(parse_address("127.0.0.1", "http"), None)
            with mock.patch.object(_member, "time") as clock, mock.patch.object(member, "_responds", return_value=True):
                clock.monotonic.side_effect = itertools.chain([0], itertools.repeat(took))
                member._probing.get().acquire()
                member._probe()
                self.assertEqual((member.heard_at, member.urgent_timeout()), (took, timeout))


STATUS = [b'HTTP/1.1 200 OK\r\n\r\n{"feature_level":14}']


@contextlib.contextmanager
def responding(*responses):
    """Serve one connection for each response, which is a list of fragments, and yield the address."""
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def serve():
            for fragments in responses:
                with listener.accept()[0] as connection:
                    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    connection.recv(1 << 16)
                    for fragment in fragments:
                        connection.sendall(fragment)

        threading.Thread(target=serve, daemon=True).start()
        yield f"127.0.0.1:{listener.getsockname()[1]}"


class Responses(unittest.TestCase):
    parsers = (_wire.httptools, None)

    def test_any_framing_in_any_fragments(self):
        rng = random.Random(1)
        for n in range(60):
            text = "".join(rng.choices("aß世🚣", k=rng.randrange(3000)))
            body = f'{{"text":"{text}"}}'.encode()
            cut = rng.randrange(1, len(body))
            chunks = b"".join(b"%x\r\n%s\r\n" % (len(c), c) for c in (body[:cut], body[cut:], b""))
            framings = (
                b"Content-Length: %d\r\n\r\n%s" % (len(body), body),
                b"Transfer-Encoding: chunked\r\n\r\n" + chunks,
                b"\r\n" + body,
            )
            raw = rng.choice((b"", b"HTTP/1.1 100 Continue\r\n\r\n")) + b"HTTP/1.1 200 OK\r\n" + framings[n % 3]
            cuts = sorted(rng.sample(range(len(raw)), 5))
            fragments = [raw[a:b] for a, b in zip([0, *cuts], [*cuts, None], strict=True)]
            with mock.patch.object(_wire, "httptools", self.parsers[n % 2]), responding(fragments) as address, Client(address) as c:
                self.assertEqual(c.call("GET", "/v1/status", retry_for=0), {"text": text})

    def test_a_truncated_response_leaves_the_outcome_unknown(self):
        for parser in self.parsers:
            truncated = [b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{}"]
            with (
                mock.patch.object(_wire, "httptools", parser),
                responding(STATUS, truncated) as address,
                self.assertRaises(UnknownOutcomeError),
            ):
                Client(address, retry_for=0).enqueue("x")

    def test_a_path_cannot_add_headers(self):
        with responding() as address, self.assertRaisesRegex(InvalidError, "percent-encoded"):
            Client(address).call("GET", "/v1/status HTTP/1.1\r\nX: y")

    def test_the_timeout_of_wait_applies_while_the_server_is_down(self):
        with socket.socket() as unused:
            unused.bind(("127.0.0.1", 0))
            client = Client(f"127.0.0.1:{unused.getsockname()[1]}", retry_for=600)
            with self.assertLogs("rowlock"), self.assertRaises(TimeoutError) as caught:
                client.wait("0000000000001", timeout=1)
        self.assertIsInstance(caught.exception, UnavailableError)


class Asyncio(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.server = Server()
        cls.addClassCleanup(cls.server.remove)
        cls.client = Client(cls.server.address)

    def python(self, program):
        environment = os.environ | {"ROWLOCK_URL": self.server.address, "PYTHONPATH": str(Path(__file__).parents[1])}
        done = subprocess.run([sys.executable, "-c", program], env=environment, capture_output=True, text=True, timeout=120)
        self.assertEqual((done.returncode, done.stderr), (0, ""))

    def test_calls_need_no_executor(self):
        async def main():
            executor = concurrent.futures.ThreadPoolExecutor()
            executor.shutdown()
            asyncio.get_running_loop().set_default_executor(executor)
            receipts = await asyncio.gather(*(self.client.aenqueue("x", queue="async") for _ in range(100)))
            self.assertEqual(len({r.id for r in receipts}), 100)
            with self.assertRaises(TimeoutError):
                await receipts[0].aresult(timeout=0.01)
            with self.assertRaises(asyncio.TimeoutError):
                await asyncio.wait_for(receipts[0].aresult(), 0.05)
            waiting = asyncio.ensure_future(self.client.await_task(receipts[0].id))
            await self.client.acall("POST", "/v1/tasks:cancel", {"ids": [receipts[0].id]})
            self.assertEqual((await waiting).state, "cancelled")
            self.assertEqual((await self.client.aget(receipts[1].id)).state, "pending")

        asyncio.run(main())

    def test_a_malformed_task_is_both_partial_and_invalid(self):
        with self.assertRaises(InvalidError) as caught:
            asyncio.run(self.client.aenqueue_many([NewTask("x"), NewTask("x", bytes(1_100_000))]))
        self.assertIsInstance(caught.exception, PartialError)
        self.assertEqual([bool(r.id) for r in caught.exception.receipts], [True, False])

    def test_the_port_of_grpc_is_named(self):
        with self.assertRaisesRegex(InvalidError, "is that the gRPC port"):
            asyncio.run(Client(self.server.ports["api"]).aenqueue("x"))

    def test_loops_and_forks_end_quietly(self):
        self.python("""if True:
            import asyncio, os, sys, rowlock
            client = rowlock.Client()
            client.enqueue("x")
            assert "aiohttp" not in sys.modules
            asyncio.run(client.aenqueue("x"))
            closed, left_open = asyncio.new_event_loop(), asyncio.new_event_loop()
            closed.run_until_complete(client.aenqueue("x"))
            closed.close()
            left_open.run_until_complete(client.aenqueue("x"))
            if (child := os.fork()) == 0:
                asyncio.run(client.aenqueue("x"))
                os._exit(0)
            assert os.waitpid(child, 0)[1] == 0
            left_open.run_until_complete(client.aenqueue("x"))
        """)
