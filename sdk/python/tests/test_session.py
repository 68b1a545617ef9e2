"""The heartbeats of a worker's session, with the order of events forced."""

import queue
from unittest import mock

from rowlock._session import Session
from tests.application import Case


class Heartbeats(Case):
    def test_a_crash_during_a_heartbeat_keeps_the_other_leases(self):
        events = queue.SimpleQueue()

        class Crashing(Session):
            def _heartbeat(self):
                self._held |= {"crashed": mock.Mock(), "running": mock.Mock()}
                self._crashed.add("crashed")
                events.put("heartbeat")

            def _end(self):
                super()._end()
                events.put("end")

        info = {"worker_id": "worker", "queues": [{"queue": self.queue}]}
        session = Crashing(self.client, info, mock.Mock(), mock.Mock(), until_empty=False, supervised=True, helper=None)
        self.addCleanup(session.close)
        session._heartbeat_due.set()
        self.assertEqual([events.get(timeout=60) for _ in range(2)], ["heartbeat"] * 2)
