"""The socket of an inbox wakes Celery's loop for every delivery, and then lets it sleep."""

import unittest
from types import SimpleNamespace
from unittest import mock

from rowlock_celery._inbox import Inbox


def leases(count, is_over=False):
    return [SimpleNamespace(number=number, is_over=is_over) for number in range(count)]


class InboxTest(unittest.TestCase):
    def setUp(self):
        self.inbox = Inbox()
        self.addCleanup(self.inbox.close)
        self.socket = self.inbox.socket
        self.inbox.socket = mock.Mock(wraps=self.socket)
        self.delivered = []

    def run_loop(self):
        for _ in range(100):
            if not self.inbox.wait(0):
                return
            self.inbox.process()
        self.fail("the socket stays readable")

    def test_a_backlog_costs_one_read(self):
        self.inbox.add(self.delivered.append, False, leases(10))
        self.run_loop()
        self.assertEqual(self.delivered, leases(10))
        self.assertEqual(self.inbox.socket.recv.call_count, 1)

    def test_a_lease_that_arrives_just_before_the_read_is_delivered(self):
        def add_and_read(size):
            self.inbox.socket.recv.side_effect = None
            self.inbox.add(self.delivered.append, True, leases(1))
            return self.socket.recv(size)

        self.inbox.socket.recv.side_effect = add_and_read
        self.inbox.add(self.delivered.append, False, leases(1))
        self.run_loop()
        self.assertEqual(len(self.delivered), 2)

    def test_a_backlog_of_ended_leases_lets_the_loop_sleep(self):
        self.inbox.add(self.delivered.append, False, leases(3, is_over=True))
        self.run_loop()
        self.assertEqual(self.delivered, [])
