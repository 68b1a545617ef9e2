"""Matches the differences between the last release and the current code with the entries of differences.txt."""

import re
from pathlib import Path
from typing import NamedTuple


class Difference(NamedTuple):
    """A result of a program that has changed, or an entry of differences.txt, whose text is a pattern."""

    program: str
    text: str

    def __str__(self) -> str:
        return f"{self.program} {self.text}"

    def explains(self, found: "Difference") -> bool:
        """Report whether this entry describes a difference."""
        pattern = ".*".join(map(re.escape, self.text.split("*")))
        return self.program == found.program and bool(re.fullmatch(pattern, found.text))


def read_entries() -> list[Difference]:
    """Read differences.txt, in which each paragraph starts with its reason."""
    entries = []
    for paragraph in Path(__file__).with_name("differences.txt").read_text().split("\n\n"):
        for line in paragraph.splitlines():
            if line.startswith("#"):
                continue
            match = re.fullmatch(r"(\S+\.sh:\w+) (.+)", line)
            if not match or not paragraph.startswith("# "):
                raise SystemExit(f"differences.txt: got {line!r}, want FILE:PROGRAM TEXT below a reason")
            entries.append(Difference(match[1], match[2]))
    return entries


def problems(found: list[Difference], entries: list[Difference]) -> list[str]:
    """Return the differences that no entry explains, and the entries that explain no difference.

    >>> entry = Difference("cli.sh:tasks", "get: .[*].state: 1 => 2")
    >>> problems([Difference("cli.sh:tasks", "get: .[0].state: 1 => 2")], [entry])
    []
    >>> problems([Difference("cli.sh:tasks", "get: .[0].state: 1 => 3")], [entry])
    ['cli.sh:tasks get: .[0].state: 1 => 3', 'stale entry: cli.sh:tasks get: .[*].state: 1 => 2']
    """
    unexplained = [str(difference) for difference in found if not any(entry.explains(difference) for entry in entries)]
    return unexplained + [f"stale entry: {entry}" for entry in entries if not any(map(entry.explains, found))]
