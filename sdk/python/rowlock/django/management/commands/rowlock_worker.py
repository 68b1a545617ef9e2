"""`manage.py rowlock_worker`."""

import sys
from argparse import ArgumentParser, Namespace
from typing import Any

from django.core.management.base import BaseCommand

from rowlock.__main__ import Launcher, add_worker_options, run_command


class Command(BaseCommand):
    """Runs a worker for the project."""

    help = "Run the tasks of all installed apps."
    _launcher: Launcher = "script"

    def run_from_argv(self, argv: list[str]) -> None:
        """Note whether the process was started with this command. Any other program that calls it is a start script."""
        self._launcher = "manage.py" if argv[1:] == sys.argv[1:] else "script"
        super().run_from_argv(argv)

    def create_parser(self, *args: Any, **kwargs: Any) -> Any:
        """Return a parser that passes the options that Django does not know to `handle`."""
        parser = super().create_parser(*args, **kwargs)
        parser.allow_abbrev = False  # django-configurations replaces that method with one that takes no keywords

        def parse_args(args: list[str]) -> Namespace:
            options, unknown = parser.parse_known_args(args)
            return Namespace(**vars(options), args=unknown)

        def format_help() -> str:
            shown = ArgumentParser(parser.prog, description=self.help, parents=[parser], add_help=False)
            add_worker_options(shown.add_argument_group("worker options"))
            return shown.format_help()

        parser.parse_args = parse_args
        parser.format_help = format_help
        return parser

    def handle(self, *args: str, **options: Any) -> None:
        """Run until the worker is stopped."""
        arguments = ["worker", "rowlock.django.app:worker", *args]
        if status := run_command(arguments, setup="import django; django.setup()", launcher=self._launcher):
            sys.exit(status)
