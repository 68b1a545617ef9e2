"""Splits a Markdown page into code, comments and prose, and finds the headings and links in the prose.

It reads the Markdown that the manual uses: fenced code, comments on their own lines, headings with "#", and inline links.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Literal

_CODE_OR_COMMENT = re.compile(
    r"""
      ^[ ]* (?P<fence>`{3,}) (?P<language>[^`\s]*) [^`\n]* \n .*? ^[ ]* (?P=fence) `* [ ]*$
    | ^[ ]* <!-- .*? --> [ ]*$
    """,
    re.MULTILINE | re.DOTALL | re.VERBOSE,
)
_UNCLOSED = re.compile(r"^ *(`{3,}[^`\n]*$|<!--)", re.MULTILINE)
_HEADING = re.compile(r"^#{1,6} +(.+)$", re.MULTILINE)

# The first two alternatives consume text that only resembles a link.
_LINK = re.compile(
    r"""
      \\.
    | (?P<ticks>`+) (?!`) (?: (?: (?!\n\n) . )+? (?<!`) (?P=ticks) (?!`) )?
    | \]\( (?P<target>[^)\s]+) \)
    """,
    re.DOTALL | re.VERBOSE,
)


class PageError(Exception):
    """A page of the manual must be changed before a package can include it."""


@dataclass(frozen=True)
class Block:
    """Consecutive lines of a page. The first and the last are not empty."""

    kind: Literal["prose", "code", "comment"]
    text: str
    line: int = 0  # of the source, for errors
    language: str = ""  # of code


def split(page: str) -> list[Block]:
    """Return the blocks of a page."""
    blocks = []
    position = 0
    for match in _CODE_OR_COMMENT.finditer(page):
        blocks += _prose(page, position, match.start())
        line = _line(page, match.start())
        if match["fence"]:
            blocks.append(Block("code", match[0], line, match["language"]))
        else:
            blocks.append(Block("comment", match[0], line))
        position = match.end()
    return blocks + _prose(page, position, len(page))


def _prose(page: str, start: int, end: int) -> list[Block]:
    if unclosed := _UNCLOSED.search(page, start, end):
        raise PageError(f"line {_line(page, unclosed.start())}: the block has no end")
    text = page[start:end].lstrip("\n")
    if not text.strip():
        return []
    return [Block("prose", text.rstrip("\n"), _line(page, end - len(text)))]


def _line(page: str, position: int) -> int:
    return page.count("\n", 0, position) + 1


def join(blocks: Iterable[Block]) -> str:
    """Return the page that consists of the blocks."""
    return "\n\n".join(block.text for block in blocks) + "\n"


def headings(blocks: Iterable[Block]) -> list[str]:
    """Return the text of each heading."""
    return [heading for block in blocks if block.kind == "prose" for heading in _HEADING.findall(block.text)]


def anchor(heading: str) -> str:
    """Return the anchor that GitHub gives a heading."""
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def targets(prose: str) -> list[str]:
    """Return the target of each link and image."""
    return [match["target"] for match in _LINK.finditer(prose) if match["target"]]


def retarget(prose: str, change: Callable[[str], str]) -> str:
    """Return the prose with the target of each link and image changed."""
    return _LINK.sub(lambda match: f"]({change(match['target'])})" if match["target"] else match[0], prose)
