"""Kinds that collide, qualified kinds and aliases."""

import os
import subprocess
import sys
import tempfile
import types
from pathlib import Path
from unittest import mock

import rowlock
from rowlock import InvalidError, Worker
from tests.application import Case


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
                self.define("shop", "index"),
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

    def test_a_script_has_the_kinds_of_its_module(self):
        with tempfile.TemporaryDirectory() as directory:
            Path(directory, "app.py").write_text("import rowlock\ndef f(): ...\nprint(rowlock.task(qualified=True)(f).kind)")
            environment = os.environ | {"PYTHONPATH": str(Path(rowlock.__file__).parents[1])}
            self.assertEqual(subprocess.check_output([sys.executable, f"{directory}/app.py"], env=environment), b"app.f\n")
