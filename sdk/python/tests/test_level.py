"""A client checks the cluster's feature level once, before its first request."""

import asyncio
import json
from unittest import mock

from rowlock import Client, StateError, Worker, _level
from tests import supervised as app
from tests.command import CommandTest

ADVICE = "requires feature level {}, and the cluster is at level {}: upgrade all servers first"


class Level(CommandTest):
    def connect(self, status=None, code=200):
        """Return a client that gets another status from the server, and note its requests."""
        self.paths = []

        def intercept(path, _):
            self.paths.append(path)
            return (code, json.dumps(status).encode()) if status and path == _level.STATUS else None

        client = Client(self.proxy(intercept))
        self.addCleanup(client.close)
        return client

    def test_a_lower_level_gets_no_request(self):
        client = self.connect({"feature_level": 13, "supported_level": 14})
        for call in (
            lambda: client.enqueue("job"),
            lambda: asyncio.run(client.aenqueue("job")),
            lambda: list(client.list()),
            lambda: next(iter(client.watch())),
            Worker([app.pid], client, heartbeat_process=False, until_empty=True).run,
        ):
            self.assertRaisesRegex(StateError, ADVICE.format(14, 13), call)
        self.assertEqual(set(self.paths), {_level.STATUS})
        self.assertEqual(client.call("GET", _level.STATUS)["feature_level"], 13)

    def test_the_worker_command_exits_with_the_advice(self):
        address = self.proxy(lambda *_: (200, b'{"feature_level": 13}'))
        self.assert_exits(self.worker(ROWLOCK_URL=address), 1)
        self.assertIn(ADVICE.format(14, 13), "\n".join(self.lines("log")))

    def test_the_level_is_checked_once(self):
        client = self.connect()
        asyncio.run(client.aenqueue("job"))
        client.enqueue("job")
        self.assertEqual(self.paths.count(_level.STATUS), 1)

    def test_a_member_without_a_cluster_is_judged_by_what_it_supports(self):
        status = {"feature_level": 0, "supported_level": 14}
        client = self.connect(status)
        client.enqueue("job")
        status["feature_level"] = 13
        self.assertRaisesRegex(StateError, ADVICE.format(14, 13), client.enqueue, "job")
        status |= {"feature_level": 1, "supported_level": 9}
        self.assertRaisesRegex(StateError, ADVICE.format(14, 9), client.enqueue, "job")

    def test_a_proxy_may_hide_the_status(self):
        for code in (403, 404):
            client = self.connect({"error": "no"}, code)
            client.enqueue("job")
            client.enqueue("job")
            self.assertEqual(self.paths.count(_level.STATUS), 1)

    @mock.patch.dict(_level.FIELD_LEVELS, {"signals=discard": 15})
    def test_one_value_of_a_field_can_require_a_higher_level(self):
        level = _level.Level()
        self.assertEqual([level.unchecked("/", {"signals": rule}).level for rule in ("keep", "discard")], [14, 15])

    @mock.patch.dict(_level.FIELD_LEVELS, unique_key=15)
    def test_a_field_can_require_a_higher_level(self):
        status = {"feature_level": 14}
        client = self.connect(status)
        client.enqueue("job", unique="key")
        self.assertRaisesRegex(StateError, "unique_key " + ADVICE.format(15, 14), client.cancel, unique="key")
        status["feature_level"] = 15
        client.cancel(unique="key")
