"""How the processes of the worker command start: as new interpreters, or as copies of a template."""

import os
import signal
import sys
import unittest

from tests import supervised as app
from tests.command import PACKAGE, CommandTest, alive
from tests.conformance import LONGEST, eventually

# As OpenTelemetry's does, it hides itself from subprocesses.
SITECUSTOMIZE = """
import os, sys
os.environ["PYTHONPATH"] = os.environ["PYTHONPATH"].partition(os.pathsep)[2]
sys.customized = True
"""

LAUNCHER = """
import sys
from rowlock import task
from rowlock.__main__ import main

@task
def describe():
    return [getattr(sys, "customized", False), sys._xoptions, sys.stdout.write_through]

sys.exit(main())
"""

HOOKED_APP = """
import contextlib, sys, rowlock
from rowlock.__main__ import main
from tests.supervised import pid

class Caller:
    def __getattr__(self, name, transport=rowlock.Client()._caller):
        return getattr(transport, name)

custom = rowlock.Worker([pid], rowlock.Client(caller=Caller()))
rowlock.around_task(lambda task: contextlib.nullcontext())

if __name__ == "__main__":
    import hooked
    if sys.argv.pop(1) == "tenant":
        rowlock.before_enqueue(lambda task: None)
    sys.exit(main())
"""

# It changes the directory and installs a driver. Like django-configurations, it also replaces create_parser.
MANAGE = """
import os, sqlite3, sys
from django.core.management import base, execute_from_command_line
os.chdir(os.path.dirname(__file__))
sys.modules["native_driver"] = sqlite3
create_parser = base.BaseCommand.create_parser
base.BaseCommand.create_parser = lambda self, prog_name, subcommand: create_parser(self, prog_name, subcommand)
execute_from_command_line(sys.argv)
"""

SLOW_CHILD = """
import os, time
if os.getsid(0) == os.getpid():
    with open("children", "a") as children:
        print(os.getpid(), file=children)
    while not os.path.exists("gate"):
        time.sleep(0.01)
"""

PORT = """
import socket
from tests.supervised import *
port = socket.socket(socket.AF_UNIX)
port.bind("\\0" + __file__)
"""

FORKED_APP = """
import os, tempfile
import numpy.random
from tests.supervised import *
record("imports")
scratch = tempfile.TemporaryDirectory(dir=".")

def fork(real=os.fork):
    if os.path.exists("no-memory"):
        os.rename("no-memory", "fork-failed")
        raise OSError("cannot allocate memory")
    return real()

os.fork = fork

@task
def draw():
    return os.path.isdir(scratch.name) and numpy.random.random()
"""


@unittest.skipUnless(sys.platform == "linux", "needs abstract sockets and /proc")
class Startup(CommandTest):
    def write(self, name, source):
        (self.directory / name).parent.mkdir(exist_ok=True)
        (self.directory / name).write_text(source)

    def test_flags_sitecustomize_and_the_launcher_apply_to_handlers(self):
        self.write("site/sitecustomize.py", SITECUSTOMIZE)
        self.write("launch.py", LAUNCHER)
        path = os.pathsep.join([str(self.directory / "site"), str(PACKAGE)])
        self.python("-u", "-X", "mine=1", "launch.py", "worker", "__main__", "--queues", self.queue, PYTHONPATH=path)
        self.assertEqual(self.client.enqueue("describe", queue=self.queue).result(LONGEST), [True, {"mine": "1"}, True])

    def test_a_launcher_runs_again_only_on_request(self):
        self.write("launch.py", "from tests.supervised import record; record('launches')" + LAUNCHER)
        command = ["launch.py", "worker", "tests.supervised", "--queues", self.queue, "--until-empty"]
        self.assert_exits(first := self.python(*command))
        self.assertEqual(self.lines("launches"), [str(first.pid)])
        self.assert_exits(self.python(*command, "--rerun-launcher=true"))
        self.assertEqual(len(self.lines("launches")), 3)

    def test_a_launcher_gets_a_warning_unless_it_sets_the_flag(self):
        self.write("launch.py", LAUNCHER)
        arguments = ["worker", "tests.supervised", "--queues", self.queue, "--until-empty"]
        self.assert_exits(self.python("-m", "rowlock", *arguments))
        self.assert_exits(self.python("launch.py", *arguments, "--rerun-launcher=false"))
        self.assert_exits(self.python("launch.py", *arguments, "--processes=0"))
        self.assertNotIn("has set up", "".join(self.lines("log")))
        self.assert_exits(self.python("launch.py", *arguments))
        self.assertEqual("".join(self.lines("log")).count("without what launch.py has set up"), 1)

    def test_a_launcher_is_refused_if_the_processes_lack_its_hooks(self):
        self.write("hooked.py", HOOKED_APP)
        for target in (["hooked"], ["hooked:custom", "--processes=2"]):  # supervised processes, and independent workers
            with self.subTest(target):
                arguments, receipt = ["worker", *target, "--queues", self.queue, "--until-empty"], self.enqueue(app.pid)
                self.write("log", "")
                self.assert_exits(self.python("hooked.py", "tenant", *arguments), 1)
                self.assertIn("the worker's processes lack: hooked.<lambda>.", "".join(self.lines("log")))
                self.assertEqual(self.client.get(receipt.id).state, "pending")
                self.assert_exits(self.python("hooked.py", "plain", *arguments))
                self.assertEqual(self.client.get(receipt.id).state, "completed")

    def test_independent_workers_run_the_launcher_again_on_request(self):
        self.write("hooked.py", "from tests.supervised import record; record(__name__)" + HOOKED_APP)
        arguments = ["worker", "hooked:custom", "--processes=2", "--queues", self.queue, "--until-empty", "--rerun-launcher=true"]
        self.assert_exits(self.python("hooked.py", "tenant", *arguments))
        self.assertEqual(len(self.lines("__main__")), 5)  # the command, two processes that find the caller, and two workers

    def test_manage_py_runs_in_each_process(self):
        self.write("site/manage.py", MANAGE)
        settings = "import native_driver; INSTALLED_APPS, ROWLOCK_IMPORTS = ['rowlock.django'], ['tests.supervised']"
        self.write("site/settings.py", settings)
        receipt = self.enqueue(app.pid)
        flags = ["--settings=settings", "--queues", self.queue, "--max-tasks-per-child=100", "--until-empty"]
        self.assert_exits(command := self.python("site/manage.py", "rowlock_worker", *flags))
        self.assertNotEqual(receipt.result(LONGEST), command.pid)
        self.assertNotIn("WARNING", "".join(self.lines("log")))

    def test_django_settings_that_cannot_load_twice_run_the_handlers_in_the_command(self):
        self.write("settings.py", PORT + "INSTALLED_APPS, ROWLOCK_IMPORTS = ['rowlock.django'], ['tests.supervised']")
        command = self.python("-m", "django", "rowlock_worker", "--settings=settings", "--queues", self.queue)
        self.assertEqual(self.enqueue(app.pid).result(LONGEST), command.pid)

    def test_a_process_whose_supervisor_is_killed_while_it_starts_exits(self):
        self.write("launch.py", SLOW_CHILD + LAUNCHER)
        command = self.python("launch.py", "worker", "__main__", "--queues", self.queue)
        [child] = self.wait_for("children")
        self.addCleanup(lambda: alive(child) and os.kill(int(child), signal.SIGKILL))
        command.kill()
        command.wait()
        self.open_gate()
        eventually("the process has exited", lambda: not alive(child))

    def test_a_launcher_that_cannot_run_twice_runs_the_handlers_itself(self):
        self.write("launch.py", PORT + LAUNCHER)
        command = self.python("launch.py", "worker", "__main__", "--queues", self.queue)
        self.assertEqual(self.enqueue(app.pid).result(LONGEST), command.pid)
        self.assertIn("what launch.py sets up fails in a second process", "".join(self.lines("log")))

    def test_a_program_that_has_imported_the_application_runs_the_handlers_itself_if_necessary(self):
        self.write("metrics.py", PORT)
        command = self.python(
            "-c", f"import metrics, rowlock.__main__ as m; m.main(['worker', 'metrics', '--queues', {self.queue!r}])"
        )
        self.assertEqual(self.enqueue(app.pid).result(LONGEST), command.pid)

    def test_one_process_is_enough_if_the_others_cannot_bind_the_port(self):
        self.write("metrics.py", PORT)
        self.worker("--processes", "2", target="metrics")
        self.enqueue(app.pid).result(LONGEST)

    def test_a_process_whose_port_blocks_its_replacement_keeps_serving(self):
        self.write("metrics.py", PORT)
        self.worker("--stop-timeout", "0s", "--grace-period", "10m", "--max-tasks-per-child", "100", target="metrics")
        long = self.enqueue(app.gated, "long")
        (pid,) = self.wait_for("long")
        self.enqueue(app.hang, "spin", timeout=1, max_attempts=1)
        self.wait_for("interrupted")
        self.assertEqual(self.enqueue(app.pid).result(LONGEST), int(pid))
        self.open_gate()
        self.assertEqual(long.result(LONGEST), int(pid))
        eventually("it exits once it is idle", lambda: not alive(pid))

    def test_processes_are_forked_on_request(self):
        self.write("forked.py", FORKED_APP)
        supervisor = self.worker("--fork=true", "--max-tasks-per-child=1", "--on-stop", "tests.supervised:stopped", target="forked")
        pids = {str(self.enqueue(app.pid).result(LONGEST)) for _ in range(3)}
        self.assertEqual(set(self.wait_for("stopped", 3)), pids)
        self.write("no-memory", "")
        self.assertEqual(len({self.client.enqueue("draw", queue=self.queue).result(LONGEST) for _ in range(3)}), 3)
        self.assertTrue((self.directory / "fork-failed").exists())
        self.assertIn("killed by SIGKILL", self.enqueue(app.crash, max_worker_deaths=1).wait(LONGEST).errors[-1].message)
        (template,) = self.lines("imports")

        running = self.enqueue(app.gated, "running", max_attempts=1, max_worker_deaths=2)
        self.wait_for("running")
        os.kill(int(template), signal.SIGKILL)
        first, second = self.wait_for("running", 2)
        self.assertFalse(alive(first))
        self.assertEqual(self.client.get(running.id).worker_deaths, 0)

        supervisor.kill()
        eventually("nothing outlives the supervisor", lambda: not any(map(alive, [second, *self.lines("imports")])))

    def test_recycled_processes_import_the_application(self):
        self.write("recycled.py", "from tests.supervised import *; record('imports')")
        for flags in ([], ["--fork=false"]):
            receipts = [self.enqueue(app.pid) for _ in range(2)]
            self.assert_exits(self.worker("--max-tasks-per-child=1", "--max-tasks=2", *flags, target="recycled"))
            self.assertLessEqual({str(r.result(LONGEST)) for r in receipts}, set(self.lines("imports")))
