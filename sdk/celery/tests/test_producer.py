"""Sending tasks, and kombu's own messages. No worker runs."""

import json
import os
import time
import uuid
from base64 import b64decode
from unittest import mock

from kombu import Connection, Consumer, Exchange, Producer, Queue
from kombu.exceptions import OperationalError
from rowlock.errors import InvalidError, RowlockError

from rowlock_celery import _bus
from rowlock_celery._cluster import cluster_of
from tests.harness import PATIENCE, Case, payload, sdk_server, until


class Producing(Case):
    def test_delay_is_one_request(self):
        site = self.site_behind_proxy()
        for _ in range(20):  # the first ones also connect, declare the queue and open a producer session
            site.send("note", "first")
        self.proxy.requests.clear()
        site.send("note", "next")
        self.assertEqual([path for path, _ in self.proxy.requests if path != "/healthz"], ["/v1/tasks"])

    def test_ten_priorities_in_either_order(self):
        for option, expected in (("redis", range(9, -1, -1)), ("amqp", range(10))):
            site = self.new_site(options=f"priority={option}&timeout=60")
            stored = [site.stored(site.send("note", "", priority=priority))[0] for priority in range(10)]
            self.assertEqual([task["priority"] for task in stored], list(expected))

    def test_oversized_message_raises(self):
        site = self.new_site()
        with self.assertRaisesRegex(InvalidError, "shop.note has .* bytes, and does not fit in 1 MiB"):
            site.task("note").delay(os.urandom(1 << 20).hex())

    def test_arguments_that_argsrepr_hides_are_not_shown(self):
        site = self.new_site()
        for hidden in ({"argsrepr": "(card)"}, {"kwargsrepr": "{card}"}):
            [task] = site.stored(site.send("echo", "4111", kwargs={"code": "4111"}, **hidden))
            self.assertEqual(list(payload(task)), ["celery"])
        [task] = site.stored(site.send("echo", "4111-1111", argsrepr="(card)"))
        self.assertNotIn(b"4111-1111", b64decode(task["payload"]))

    def test_long_and_unusual_task_names(self):
        site = self.new_site()
        for name in ("reports: daily (ü)", "x" * 300):
            [task] = site.stored(site.app.send_task(name))
            self.assertEqual(payload(task)["celery"]["headers"]["task"], name)

    def test_alternatives_are_one_cluster(self):
        site = self.new_site(f"{sdk_server.free_address()};{self.server.address}")
        self.assertEqual(len(site.stored(site.send("note", ""))), 1)

    def test_delay_gives_up_soon_without_servers(self):
        self.site_behind_proxy()
        site = self.new_site(f"{self.proxy.address};{sdk_server.free_address()}", options="tls=false")
        site.send("note", "connected")
        self.proxy.loses_request = lambda path, body: True
        began = time.monotonic()
        with self.assertRaises(OperationalError):
            site.send("note", "lost")
        self.assertLess(time.monotonic() - began, 25)  # the SDK's default is 30 s, and the URL's is 5 s

    def test_lost_responses_do_not_duplicate_a_task(self):
        site = self.site_behind_proxy(options="timeout=2")
        self.proxy.loses_response = lambda path, body: path == "/v1/tasks"
        with self.assertRaisesRegex(OperationalError, "may or may not"):
            site.send("note", "once")
        until(lambda: site.queue_info()["pending"] != "0", "the task")
        self.assertEqual(site.queue_info()["pending"], "1")

    def send_without_a_response(self, site, argument, task_id):
        self.proxy.loses_response = lambda path, body: path == "/v1/tasks"
        with self.assertRaisesRegex(OperationalError, "may or may not"):
            site.send("note", argument, task_id=task_id)
        self.proxy.loses_response = lambda path, body: False

    def assert_pending(self, site, count):
        until(lambda: int(site.queue_info()["pending"]) >= count, "the tasks")
        self.assertEqual(site.queue_info()["pending"], str(count))

    def test_resend_after_a_lost_response_is_stored_once(self):
        site = self.site_behind_proxy(options="timeout=2")
        for turn in (1, 2):  # with a request ID, and then in a producer session
            self.send_without_a_response(site, "callback", f"id{turn}")
            for _ in range(10):
                site.send("note", "between")
            site.send("note", "callback", task_id=f"id{turn}")
            self.assert_pending(site, 11 * turn)

    def test_deliberate_second_sends_are_stored(self):
        site = self.site_behind_proxy(options="timeout=2")
        self.send_without_a_response(site, "first", "fixed")
        site.send("note", "other arguments", task_id="fixed")
        self.assert_pending(site, 2)
        for _ in range(2):  # only the first one is a resend
            site.send("note", "first", task_id="fixed")
        self.assert_pending(site, 3)
        with mock.patch("rowlock._delivery.RESEND_WINDOW", 0):
            self.send_without_a_response(site, "hourly", "fixed")
        site.send("note", "hourly", task_id="fixed")
        self.assert_pending(site, 5)

    def test_reply_without_a_listener_is_not_stored(self):
        site = self.new_site()
        site.post(f"/v1/queues/{site.bus}", settings={"retention_seconds": 60})
        self.assertEqual(site.app.control.ping(timeout=0.1), [])
        with site.app.connection() as connection:
            mailbox = site.app.control.mailbox(connection)
            mailbox.Node("late").reply({}, mailbox.reply_exchange.name, mailbox.oid, "ticket")
        self.assertEqual(site.queue_info(site.bus)["enqueued_total"], "0")
        self.assertEqual(site.queue_info(site.bus)["health"]["verdict"], "ok")
        self.assertEqual(_bus.listeners(cluster_of(site.url), "reply.celery.pidbox"), [])

    def test_ignored_options_warn(self):
        site = self.new_site(broker_transport_options={"visibility_timeout": 60, "max_retries": 3})
        with self.assertLogs("rowlock.celery") as logs:
            site.send("note", "")
        self.assertEqual(logs.output, ["WARNING:rowlock.celery:Rowlock ignores visibility_timeout in broker_transport_options"])

    def test_errors_name_the_broker_url(self):
        for hosts, options, advice in (
            (sdk_server.free_address(), "tls=false", "correct the hosts in broker_url"),
            (self.server.ports["api"], "tls=false", "Set the HTTP port, 7302 by default, in broker_url"),
            (self.server.address, "tls=true", "remove tls=true from broker_url"),
        ):
            with self.subTest(advice), self.assertRaisesRegex((OperationalError, RowlockError), advice):
                self.new_site(hosts, options=options).send("note", "", retry=False)

    # kombu without Celery

    def test_sender_downloads_only_the_listeners_of_its_exchange(self):
        site = self.site_behind_proxy()
        with Connection(site.url) as connection:
            names = ['news "ü" & more', 'news "ü" & more 2', "other"]
            queues = [Queue(f"reader-{uuid.uuid4()}", Exchange(name, type="fanout"), auto_delete=True) for name in names]
            with Consumer(connection, queues, callbacks=[lambda body, _: None], no_ack=True):
                expected = [_bus.Listener(_bus.address(queues[0].name), "")]
                self.assertEqual(_bus.listeners(cluster_of(site.url), names[0]), expected)
                [response] = [json.loads(body) for path, body in self.proxy.responses if path.startswith("/v1/workers")]
                self.assertEqual(len(response["workers"]), 1)

    def test_acknowledge_requeue_and_close(self):
        site = self.new_site()
        with Connection(site.url) as connection, connection.SimpleQueue("celery") as queue:
            queue.put({"n": 1})
            self.assertEqual(queue.qsize(), 1)
            queue.get_nowait().requeue()
            self.assertTrue(queue.get_nowait().delivery_info["redelivered"])
        with Connection(site.url) as connection, connection.SimpleQueue("celery") as queue:
            message = queue.get(timeout=PATIENCE)
            self.assertEqual(message.payload, {"n": 1})
            message.ack()
        self.assertEqual(site.queue_info()["completed_total"], "1")

    def test_fanout_reaches_each_temporary_queue(self):
        site = self.new_site()
        exchange = Exchange("news", type="fanout")
        received = []
        with Connection(site.url) as connection, Connection(site.url) as sender:
            queues = [Queue(f"reader-{uuid.uuid4()}", exchange, auto_delete=True) for _ in range(2)]
            with Consumer(connection, queues, callbacks=[lambda body, _: received.append(body)], no_ack=True):
                Producer(sender).publish("hello", exchange=exchange, declare=[exchange])
                connection.drain_events(timeout=PATIENCE)
                connection.drain_events(timeout=PATIENCE)
        self.assertEqual(received, ["hello", "hello"])
        self.assertEqual(site.queue_info(site.bus)["enqueued_total"], "2")
