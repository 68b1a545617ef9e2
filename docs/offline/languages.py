"""Reduces a page to what the users of one language need.

An example or table row for another language is removed only beside one for this language, so that the text around it stays true.
The page must mark any other one, with its text: <!-- begin go --> … <!-- end go -->.
"""

from __future__ import annotations

import re
from dataclasses import replace
from itertools import groupby

from blocks import Block, PageError

NAMES = {"go": "Go", "python": "Python", "typescript": "TypeScript"}

# The language that each label of a code block selects.
_LABELS = {
    "go": "go",
    "py": "python",
    "python": "python",
    "js": "typescript",
    "javascript": "typescript",
    "ts": "typescript",
    "typescript": "typescript",
}

_MARK = re.compile(rf"<!-- (begin|end) ({'|'.join(NAMES)}) -->")
_TABLE = re.compile(r"^\|.*\|\n\|[-:| ]+\|(?:\n\|.*\|)+$", re.MULTILINE)
_CELL_BORDER = re.compile(r"(?<!\\)\|")

# Without the other tabs, a shell example would seem to be the next step after the program.
_SHELL_TAB = Block("prose", "Or, from the shell:")


def select(blocks: list[Block], language: str) -> list[Block]:
    """Return the blocks for a language, without comments."""
    selected = []
    for is_code, adjacent in groupby(_without_marked_parts(blocks, language), lambda block: block.kind == "code"):
        if is_code:
            selected += _own_examples(list(adjacent), language)
        else:
            selected += [_with_own_cells(block, language) for block in adjacent]
    return selected


def _without_marked_parts(blocks: list[Block], language: str) -> list[Block]:
    """Remove the comments, and the parts that are marked for other languages."""
    kept = []
    part = None  # the language of the part that has begun
    for block in blocks:
        if block.kind != "comment":
            if part in (None, language):
                kept.append(block)
        elif mark := _MARK.fullmatch(block.text.strip()):
            if mark[1] == "begin" and part is None:
                part = mark[2]
            elif mark[1] == "end" and part == mark[2]:
                part = None
            else:
                raise PageError(f"line {block.line}: unexpected {mark[0]}")
    if part is not None:
        raise PageError(f"<!-- end {part} --> is missing")
    return kept


def _own_examples(adjacent: list[Block], language: str) -> list[Block]:
    """Remove the other languages from adjacent code blocks."""
    languages = {_LABELS[block.language] for block in adjacent if block.language in _LABELS}
    if languages and language not in languages:
        raise _lacks(adjacent[0], "example", language)

    kept = []
    follows_program = False
    for block in adjacent:
        if block.language == "sh" and follows_program and len(languages) > 1:
            kept.append(_SHELL_TAB)
        if _LABELS.get(block.language, language) == language:
            kept.append(block)
        follows_program = block.language in _LABELS
    return kept


def _with_own_cells(prose: Block, language: str) -> Block:
    """Remove the rows and columns whose first cell is the name of another language."""
    others = set(NAMES.values()) - {NAMES[language]}

    def reduced(table: re.Match[str]) -> str:
        header, rule, *rows = [_cells(line) for line in table[0].split("\n")]
        if any(len(row) != len(header) for row in rows):
            raise PageError(f"after line {prose.line}: the rows of a table differ in length")
        columns = [i for i, name in enumerate(header) if name not in others]
        rows = [row for row in rows if row[0] not in others]
        if not rows or not columns:
            raise _lacks(prose, "table", language)
        rule = [re.sub("-+", "---", cell) for cell in rule]
        return "\n".join("| " + " | ".join(row[i] for i in columns) + " |" for row in [header, rule, *rows])

    return replace(prose, text=_TABLE.sub(reduced, prose.text))


def _cells(line: str) -> list[str]:
    return [cell.strip() for cell in _CELL_BORDER.split(line)[1:-1]]


def _lacks(block: Block, what: str, language: str) -> PageError:
    return PageError(
        f"line {block.line}: the {what} has no version for {NAMES[language]}: add one, "
        "or put it and its text between <!-- begin LANGUAGE --> and <!-- end LANGUAGE -->"
    )
