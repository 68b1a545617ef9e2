"""Kinds that collide, qualified kinds and aliases."""

import os
import subprocess
import sys
import tempfile
import types
from pathlib import Path
from unittest import mock

import rowlock
from rowlock import Client, InvalidError, Worker
from tests.application import Case
from tests.server import BINARY, Server


class Kinds(Case):
    def define(self, module, name, **options):
        namespace = types.ModuleType(module).__dict__
        exec(f"def {name}(): return __name__", namespace)
        return self.task(namespace[name], **options)

    def test_a_collision_is_reported(self):
        with self.assertNoLogs("rowlock"):
            first = self.define("shop.tasks", "cleanup")
            self.define("shop.tasks", "cleanup")  # a reload
        with self.assertLogs("rowlock") as logs:
            second = self.define("mail.tasks", "cleanup")
        self.assertIn("shop.tasks.cleanup and mail.tasks.cleanup are both of the kind 'cleanup'", logs.output[0])
        self.assertRaisesRegex(InvalidError, "shop.tasks.cleanup and mail.tasks.cleanup", Worker, [first, second])

    def test_qualified_tasks_run_the_tasks_of_their_former_kinds(self):
        with mock.patch.dict(os.environ, ROWLOCK_QUALIFIED_KINDS="1"), self.assertNoLogs("rowlock"):
            tasks = [
                self.define("shop", "sweep"),
                self.define("mail", "sweep", aliases="sweep"),
                self.define("shop", "index", aliases="index"),
                self.define("shop", "export"),
                self.define("mail", "export"),
                self.define("shop", "renamed", kind="new", aliases=["old"]),
                self.define("shop", "plain", qualified=False),
            ]
        self.start(*tasks)
        self.assertEqual([t.enqueue().result(60) for t in tasks[:2]], ["shop", "mail"])
        for kind, module in {"sweep": "mail", "index": "shop", "old": "shop", "plain": "shop", "mail.export": "mail"}.items():
            self.assertEqual(self.client.enqueue(kind, queue=self.queue).result(60), module)
        self.assertNotIn("export", Worker(tasks).handlers)

    def test_a_qualified_task_leaves_its_plain_name_to_other_programs(self):
        self.assertEqual(list(Worker([self.define("billing", "purge", qualified=True)]).handlers), ["billing.purge"])

    def test_a_worker_warns_of_tasks_that_wait_under_a_plain_name(self):
        def run(client=None, **options):
            Worker([self.define("shop", "expire", qualified=True, **options)], client, until_empty=True).run()

        with self.assertNoLogs("rowlock", "WARNING"):
            run()
            waiting = self.client.enqueue("expire", queue=self.queue, delay=3600)
            run(aliases=())
            run(aliases="expire")
        with self.assertLogs("rowlock", "WARNING") as logs:
            run()
        self.assertIn(f"task {waiting.id} waits as 'expire'", logs.output[0])

        bootstrap = Path(self.server.dir, "bootstrap")
        subprocess.run([BINARY, "token", "new", "--out", bootstrap], check=True, capture_output=True)
        server = Server("--bootstrap-token-file", str(bootstrap))
        self.addCleanup(server.remove)
        with Client(server.address, token_file=str(bootstrap)) as admin:
            token = admin.call("POST", "/v1/tokens", {"name": "w", "grants": [{"role": "worker", "queues": [self.queue]}]})
        with self.assertLogs("rowlock", "WARNING") as logs, Client(server.address, token=token["secret"]) as client:
            run(client)
        self.assertIn("cannot check for tasks that wait under the plain names expire", logs.output[0])

        many = [self.define("shop", f"job{i:03}", qualified=True) for i in range(130)]
        with self.assertLogs("rowlock", "WARNING") as logs, Client(server.address, token=token["secret"]) as client:
            Worker(many, client, until_empty=True).run()
        self.assertIn("the plain names job000, job001, job002 and 127 more (", logs.output[0])

    def test_the_commands_name_imported_tasks_that_they_do_not_serve(self):
        with tempfile.TemporaryDirectory() as directory:
            Path(directory, "app.py").write_text("import rowlock, mail\n@rowlock.task\ndef ship(): ...")
            Path(directory, "mail.py").write_text("import rowlock\n@rowlock.task(aliases='post')\ndef send(): ...")
            Path(directory, "tasks.py").write_text("import mail")
            Path(directory, "settings.py").write_text("INSTALLED_APPS = ['rowlock.django']; ROWLOCK_IMPORTS = ['app']")
            environment = os.environ | {"PYTHONPATH": str(Path(rowlock.__file__).parents[1]), "ROWLOCK_URL": self.server.address}
            for arguments, message in {
                "rowlock worker app": "imported but not served: mail.send. ",
                "django rowlock_worker --settings settings": "imported but not served: mail.send. ",
                "rowlock worker tasks": "name a module that has some: mail",
            }.items():
                command = [sys.executable, "-m", *arguments.split(), "--until-empty", "--processes", "0"]
                done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, timeout=120)
                self.assertIn(message, done.stderr)

    def test_a_script_has_the_kinds_of_its_module(self):
        with tempfile.TemporaryDirectory() as directory:
            Path(directory, "app.py").write_text("import rowlock\ndef f(): ...\nprint(rowlock.task(qualified=True)(f).kind)")
            environment = os.environ | {"PYTHONPATH": str(Path(rowlock.__file__).parents[1])}
            self.assertEqual(subprocess.check_output([sys.executable, f"{directory}/app.py"], env=environment), b"app.f\n")
