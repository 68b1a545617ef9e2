"""Values and streams survive a relay through the Python, TypeScript and Go SDKs and a real server.

It requires Go, Node.js and a built TypeScript SDK, which .ci/sdk-python provides.
"""

from __future__ import annotations

import os
import subprocess
import tempfile
import threading
import unittest
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path

from hypothesis import HealthCheck, Phase, example, given, settings
from hypothesis import strategies as st

from rowlock import Client, Worker, task
from rowlock.keyring import Keyring, MissingKeyError
from tests import streaming, test_streams
from tests.server import ROOT, Server

PROGRAMS = Path(__file__).with_name("testdata")
KEY = "74bf8169c007be9c 2026-12-18T17:00:00Z rowlock-payload-key-C5eVmikdX1hLFConM2btB9onjucoM1Z-Ci1X_bDM86c"


@dataclass
class Record:
    text: str
    integer: int
    big: int
    real: float
    data: bytes
    at: datetime
    price: Decimal
    flag: bool | None
    counts: dict[int, str]
    children: list[Record]


@dataclass
class Hop:
    next: str
    value: Record


@task(max_attempts=1)
def relay(route: list[str], value: Record) -> Hop:
    return Hop("", value)


def records(children):
    int64 = st.integers(-(2**63), 2**63 - 1)
    zones = st.integers(-720, 840).map(lambda minutes: timezone(timedelta(minutes=minutes)))
    return st.builds(
        Record,
        text=st.text(),
        integer=int64,
        big=st.integers(-(2**200), 2**200),
        real=st.floats(allow_nan=False, allow_infinity=False),
        data=st.binary(),
        at=st.datetimes(datetime(2, 1, 1), datetime(9998, 1, 1), timezones=zones),
        price=st.decimals(allow_nan=False),
        flag=st.none() | st.booleans(),
        counts=st.dictionaries(int64, st.text(max_size=3), max_size=3),
        children=children,
    )


def edge(real):
    at = datetime(2030, 1, 31, 0, 0, 0, 1, timezone.utc)
    return Record("\0\u2028🚣<", 2**53 + 1, 10**30, real, b"\xfb\xff", at, Decimal("1.10"), None, {-1: ""}, [])


class Languages(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        directory, server = tempfile.TemporaryDirectory(), Server()
        cls.addClassCleanup(directory.cleanup)
        cls.addClassCleanup(server.remove)
        binary = f"{directory.name}/relay"
        build = ["go", "build", "-trimpath", "-o", binary, PROGRAMS / "relay.go"]  # the Makefile's flags, to share its build cache
        subprocess.run(build, cwd=ROOT, env=os.environ | {"CGO_ENABLED": "0"}, check=True)
        for command in ([binary, server.ports["api"]], ["node", PROGRAMS / "relay.mjs"]):
            process = subprocess.Popen(command, env=os.environ | {"ROWLOCK_URL": server.address})
            cls.addClassCleanup(process.wait)
            cls.addClassCleanup(process.kill)
        cls.client = Client(server.address)
        cls.addClassCleanup(cls.client.close)
        worker = Worker([relay], cls.client, queues=["python"], heartbeat_process=False)
        thread = threading.Thread(target=worker.run)
        thread.start()
        cls.addClassCleanup(thread.join)
        cls.addClassCleanup(worker.stop)

    @settings(
        derandomize=True,
        database=None,
        deadline=None,
        max_examples=40,
        phases=[Phase.explicit, Phase.generate],
        suppress_health_check=list(HealthCheck),
    )
    @given(records(st.lists(records(st.just([])), max_size=2)))
    @example(edge(0.1 + 0.2))
    @example(edge(1e20))
    @example(edge(1.2345678901234567e19))
    @example(edge(5e-324))
    def test_payloads_and_results_survive_every_hop(self, value):
        for route in (["typescript", "go", "python"], ["go", "typescript", "python"]):
            task_id = self.client.enqueue(relay.new(route[1:], value), queue=route[0]).id
            for language in route:
                hop = self.client.result(task_id, 60, into=Hop)
                self.assertEqual(hop.value, value, f"after {language} on {route}")
                self.assertEqual((hop.value.at.utcoffset(), str(hop.value.price)), (value.at.utcoffset(), str(value.price)))
                task_id = hop.next


class Streams(test_streams.StreamTest):
    def test_an_encrypted_stream_goes_from_python_to_typescript_and_back(self):
        (keys := self.directory / "keys").write_text(KEY)
        environment = os.environ | {"ROWLOCK_URL": self.server.address, "ROWLOCK_PAYLOAD_KEYS": str(keys)}
        process = subprocess.Popen(["node", PROGRAMS / "echo.mjs"], env=environment)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        client = Client(self.server.address, codec=Keyring(str(keys)))
        self.addCleanup(client.close)
        self.start(client)
        source = client.enqueue(streaming.blocking.new(self.gate()), queue=self.queue).id
        echo = client.enqueue("echo", {"id": source}, queue="typescript").id
        for task_id in (source, echo):
            self.assertRaises(MissingKeyError, next, self.client.stream(task_id, "answer"))
        self.assert_answers(client.stream(echo, "answer"))
        self.assertRaises(MissingKeyError, next, self.client.stream(echo, "answer"))
