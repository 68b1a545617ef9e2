"""Runs the Python code of docs/django.md as it is written. Each test has its own process, because Django is configured once."""

import os
import re
import subprocess
import sys
import unittest
from pathlib import Path

import django

SDK = Path(__file__).parents[1]
SIGN_UP, SETTINGS, EXPORT = re.findall(r"(?s)```python\n(.*?)```", (SDK / "docs/django.md").read_text())

SETUP = """
import django
from django.conf import settings
from django.core import mail, management

settings.configure(
    INSTALLED_APPS=["django.contrib.auth", "django.contrib.contenttypes", "rowlock.django"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    EMAIL_BACKEND="django.core.mail.backends.locmem.EmailBackend",
    ROWLOCK_EAGER=True,
    TASKS=TASKS,
)
django.setup()
management.call_command("migrate", verbosity=0)
"""


class DjangoGuide(unittest.TestCase):
    def output(self, *code):
        command = [sys.executable, "-c", "\n".join([SETTINGS, SETUP, *code])]
        done = subprocess.run(command, env=os.environ | {"PYTHONPATH": str(SDK)}, capture_output=True, text=True, timeout=120)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout.strip()

    def test_a_sign_up_sends_its_mail(self):
        got = self.output(SIGN_UP, "sign_up('ada', 'ada@example.com')", "print(*mail.outbox[0].to)")
        self.assertEqual(got, "ada@example.com")

    @unittest.skipIf(django.VERSION < (6, 0), "newest Django only")
    def test_the_backend_returns_the_result(self):
        self.assertEqual(self.output(EXPORT, "print(result.return_value)"), "exported 7")
