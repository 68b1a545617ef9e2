"""Which signals count as requests to stop, and what the program around a worker keeps."""

import signal
from unittest import TestCase, mock

from rowlock import Worker
from rowlock._worker.signals import StopSignals
from tests import supervised as app
from tests.command import CommandTest

HUP, INT, TERM = signal.SIGHUP, signal.SIGINT, signal.SIGTERM


def handle(test, number, handler):
    test.addCleanup(signal.signal, number, signal.signal(number, handler))


class Counting(TestCase):
    def count(self, *numbers, echo=600):
        with mock.patch("rowlock._worker.signals.ECHO", echo), StopSignals() as signals:
            for number in numbers:
                signal.raise_signal(number)
        return signals.count

    def test_only_a_deliberate_second_signal_counts_twice(self):
        handle(self, HUP, signal.SIG_DFL)
        for numbers in ([HUP, HUP], [TERM, HUP], [HUP, TERM], [TERM, TERM], [INT, INT]):
            self.assertEqual(self.count(*numbers), 1, numbers)
        self.assertEqual((self.count(TERM, INT), self.count(INT, INT, echo=-1)), (2, 2))

    def test_an_ignored_or_handled_hangup_is_left_alone(self):
        for handler in (signal.SIG_IGN, lambda *_: None):
            handle(self, HUP, handler)
            self.assertEqual(self.count(HUP), 0)


class Host(CommandTest):
    def test_the_programs_handler_does_not_run(self):
        events = []
        handle(self, TERM, lambda number, _: events.append(number))
        hooks = {"on_start": [lambda: signal.raise_signal(TERM)], "on_stop": [lambda: events.append("stopped")]}
        Worker([app.pid], self.client, queues=[self.queue], heartbeat_process=False, **hooks).run()
        self.assertEqual(events, ["stopped"])
