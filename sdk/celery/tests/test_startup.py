"""What stops a worker at its start, and a worker with tokens, TLS and payload keys."""

import os
import subprocess
import tempfile
from base64 import b64decode
from pathlib import Path
from unittest import mock

import rowlock
from kombu import Exchange, Queue
from rowlock.errors import DeniedError

from tests.harness import PATIENCE, Case, Site, sdk_server


def pretend_version(site, version):
    """Return the environment in which Celery reports a version."""
    numbers = tuple(map(int, version.split(".")))
    (site.dir / "sitecustomize.py").write_text(f"import celery; celery.VERSION = {numbers}; celery.__version__ = {version!r}")
    return {"PYTHONPATH": f"{site.dir}{os.pathsep}{os.environ['PYTHONPATH']}"}


class Refusals(Case):
    def refusal(self, pool="solo", **variables):
        worker = self.site.start_worker(pool=pool, **variables)
        self.assertEqual(worker.wait(), 1)
        return worker.log

    def test_invalid_url(self):
        self.new_site(token="s3cret", options="priority=high")
        log = self.refusal()
        self.assertTrue(log.endswith("rowlock-celery: invalid broker URL: priority must be redis or amqp\n"), log)
        self.assertNotIn("s3cret", log)

    def test_old_version(self):
        log = self.refusal(**pretend_version(self.new_site(), "5.3.6"))
        self.assertIn("requires Celery 5.4 or later, but 5.3.6 is installed", log)

    def test_eventlet(self):
        self.new_site()
        log = self.refusal(pool="eventlet")
        self.assertTrue(log.endswith("rowlock-celery: the eventlet pool is not supported: use --pool gevent\n"), log)


class Warnings(Case):
    def test_newer_version_runs(self):
        site = self.new_site()
        worker = site.worker(pool="solo", **pretend_version(site, "5.10.0"))
        self.assertIn("rowlock-celery is untested with Celery 5.10.0: it is tested with 5.4 to 5.6", worker.log)
        self.assertEqual(site.result(site.send("note", "newer")), "newer")

    def test_max_priority_names_the_option_unless_it_is_set(self):
        for order, warnings in (("redis", 1), ("amqp", 0)):
            site = self.new_site(options=f"priority={order}&timeout=60", task_queue_max_priority=10)
            log = site.worker(pool="solo").log
            self.assertEqual((log.count("x-max-priority"), log.count("add priority=amqp")), (warnings, warnings), log)
            self.assertNotIn("untested", log)


class Secured(Case):
    @classmethod
    def setUpClass(cls):
        directory = tempfile.TemporaryDirectory()
        cls.addClassCleanup(directory.cleanup)
        cls.dir = Path(directory.name)
        for command in (
            "token new --out admin.token",
            "key create payload.keys",
            "cert init --dir ca",
            "cert issue --ca ca --member --name server --host 127.0.0.1",
        ):
            subprocess.run([sdk_server.BINARY, *command.split()], cwd=cls.dir, check=True, capture_output=True)
        files = {"bootstrap-token-file": "admin.token", "tls-cert": "server.pem", "tls-key": "server.key", "tls-ca": "ca/ca.pem"}
        flags = [f"--{flag}={cls.dir / name}" for flag, name in files.items()]
        cls.server = sdk_server.Server("--bootstrap-expect=1", *flags, command="server")
        cls.addClassCleanup(cls.server.remove)

        variables = {"ROWLOCK_TLS_CA": str(cls.dir / "ca/ca.pem"), "ROWLOCK_PAYLOAD_KEYS": str(cls.dir / "payload.keys")}
        environment = mock.patch.dict(os.environ, variables)
        environment.start()
        cls.addClassCleanup(environment.stop)
        cls.admin = rowlock.Client(cls.server.address, token_file=str(cls.dir / "admin.token"))

    def site_with_roles(self, name, *roles):
        grants = [{"role": role, "queues": ["site*"]} for role in roles]
        self.token = self.admin.call("POST", "/v1/tokens", {"name": name, "grants": grants})["secret"]
        self.site = Site(self.addCleanup, self.server.address, token=self.token, options="tls=true&timeout=60", client=self.admin)
        return self.site

    def test_missing_role(self):
        site = self.site_with_roles("narrow", "worker")
        worker = site.start_worker(pool="solo")
        self.assertEqual(worker.wait(), 1)
        self.assertIn(f"needs the producer role on queue {site.queue}, which token narrow lacks", worker.log)
        self.assertNotIn(self.token, worker.log)

    def test_missing_token(self):
        site = self.new_site(options="tls=true", client=self.admin)
        with self.assertRaisesRegex(DeniedError, "requires a token: write rowlock://:TOKEN@HOST in broker_url"):
            site.send("note", "")

    def test_operator_can_purge_a_queue_with_workers(self):
        site = self.site_with_roles("operator", "operator")
        site.post("/v1/sessions", worker={"worker_id": "idle", "queues": [{"queue": site.queue}]})
        site.send("note", "flood")
        site.send("note", "reminder", countdown=3600)
        self.assertEqual(site.app.control.purge(), 1)

    def test_enqueuer_can_send(self):
        site = self.site_with_roles("web", "enqueuer")
        self.assertEqual(len(site.stored(site.send("note", ""))), 1)

    def test_enqueuer_cannot_control_workers(self):
        site = self.site_with_roles("public", "enqueuer")
        mailbox = Queue("one@test.celery.pidbox", Exchange(""), routing_key="one@test.celery.pidbox")
        with site.app.connection_for_write() as connection, self.assertRaisesRegex(DeniedError, "requires the producer role"):
            connection.Producer().publish({"method": "shutdown", "arguments": {}}, routing_key=mailbox.name, declare=[mailbox])

    def test_token_and_arguments_stay_secret(self):
        site = self.site_with_roles("shop", "worker", "producer")
        worker = site.worker("--loglevel", "debug")
        result = site.send("note", "private")
        self.assertEqual(site.result(result), "private")
        task = site.wait_for_state(result, "completed")
        self.assertNotIn(b"private", b64decode(task["payload"]) + b64decode(task["result"]))

        revoked = site.send("note", "revoked", countdown=3600)
        revoked.revoke()
        site.wait_for_run(f"revoked {revoked.id}")

        inspect = site.app.control.inspect([worker.name], timeout=PATIENCE)
        shown = f"{inspect.stats()} {inspect.conf()} {inspect.report()} {worker.log}"
        self.assertIn("rowlock://:**@127.0.0.1", shown)
        self.assertNotIn(self.token, shown)
        self.assertIn(f"run 'rowlock queue set {site.queue} --dead-letter-retention", worker.log)
