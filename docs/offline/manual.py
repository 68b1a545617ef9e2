"""Chooses the pages of a package from the manual's contents, links them to each other, and lists them in an index.

A "page" is a path in the repository, and a "file" is a path in the package's manual.
"""

from __future__ import annotations

import posixpath
import re
from dataclasses import replace
from functools import partial
from pathlib import Path

import blocks
import languages
from blocks import Block, PageError

# The repository at the tag of this version. `make version` keeps it current.
REPOSITORY = "https://github.com/rowlock/rowlock/blob/v0.13.0"

INDEX = "index.md"
MAX_INDEX_BYTES = 8000  # a coding agent reads all of it in every session

# The index replaces these two pages. It begins with the quickstart.
CONTENTS = "docs/README.md"
QUICKSTART = "docs/guides/first-task.md"

# A package has the pages that the contents link to, except for these groups, these pages, and the other language's pages.
OMITTED_GROUPS = ("Operate", "Runbook", "Internals")
OMITTED_PAGES = (
    "CHANGELOG.md",
    "bench/",
    "examples/",
    "docs/comparison.md",
    # For operators
    "docs/METRICS.md",
    "docs/reference/activity.md",
    "docs/reference/backups.md",
    "docs/reference/export-format.md",
    "docs/reference/external-services.md",
    "docs/reference/quotas.md",
    "docs/reference/upgrades.md",
    "docs/security.md",
    # For Go, and for languages without an SDK
    "docs/api/clients.md",
    "docs/api/exchange.md",
    "docs/api/lease-digest.md",
    "docs/api/steps.md",
    "docs/guides/embedding.md",
    "docs/reference/go-packages.md",
)
# The other guides rely on these pages of the omitted groups.
ALSO_INCLUDED = (
    "docs/guides/cluster-file.md",
    "docs/guides/dashboard.md",
    "docs/guides/production.md",
    "docs/guides/servers.md",
    "docs/guides/tokens.md",
)
OWN_PAGES = {
    "python": ("sdk/python/", "sdk/celery/"),
    "typescript": ("sdk/typescript/", "docs/guides/bullmq.md"),
}

_LIST_HEADING = Block("prose", "## Pages")
_GROUP = re.compile(r"^(?:## |\*\*)([^*\n]+)(?:\*\*)?$", re.MULTILINE)
_URL = re.compile(r"[a-z][a-z0-9+.-]*:", re.IGNORECASE)


def generate(root: Path, language: str) -> dict[str, str]:
    """Return the text of each file of a language's manual."""
    groups = _groups(root, language)
    pages = {page: _read(root, page, language) for group in groups.values() for page in group}
    quickstart = _read(root, QUICKSTART, language)
    links = _Links({**pages, QUICKSTART: quickstart, CONTENTS: [_LIST_HEADING]})

    files = {_file(page): links.text(page) for page in pages}
    titles = {page: blocks.headings(content)[0] for page, content in pages.items()}
    files[INDEX] = _index(language, links.text(QUICKSTART), groups, titles)
    return files


def _groups(root: Path, language: str) -> dict[str, list[str]]:
    """Return a package's pages under each heading of the contents. A page appears once."""
    omitted = OMITTED_PAGES + tuple(page for other, own in OWN_PAGES.items() if other != language for page in own)
    _, *sections = _GROUP.split((root / CONTENTS).read_text("utf-8"))

    groups: dict[str, list[str]] = {}
    listed = {QUICKSTART}
    for heading, text in zip(sections[::2], sections[1::2]):  # noqa: B905, because macOS has Python 3.9
        for target in blocks.targets(text):
            page, _ = _resolve(CONTENTS, target)
            if _URL.match(target) or page in listed or page.startswith(omitted):
                continue
            if heading not in OMITTED_GROUPS or page in ALSO_INCLUDED:
                listed.add(page)
                groups.setdefault(heading, []).append(page)
    return groups


def _read(root: Path, page: str, language: str) -> list[Block]:
    try:
        return languages.select(blocks.split((root / page).read_text("utf-8")), language)
    except PageError as error:
        raise PageError(f"{page}: {error}") from None


def _file(page: str) -> str:
    return INDEX if page in (CONTENTS, QUICKSTART) else page.removeprefix("docs/")


def _resolve(page: str, target: str) -> tuple[str, str]:
    """Return the path in the repository and the anchor that a relative link on a page refers to."""
    path, _, anchor = target.partition("#")
    if not path:
        return page, anchor
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), path)), anchor


class _Links:
    """Sends a link to a file of the package if that has the page and the heading, and otherwise to the repository."""

    def __init__(self, pages: dict[str, list[Block]]) -> None:
        self._pages = pages
        self._anchors = {page: {"", *map(blocks.anchor, blocks.headings(content))} for page, content in pages.items()}

    def text(self, page: str) -> str:
        """Return a page with its links changed."""
        change = partial(self._target, page)
        return blocks.join(
            replace(block, text=blocks.retarget(block.text, change)) if block.kind == "prose" else block
            for block in self._pages[page]
        )

    def _target(self, page: str, target: str) -> str:
        if _URL.match(target):
            return target
        path, anchor = _resolve(page, target)
        if path == CONTENTS:
            anchor = "pages"
        fragment = f"#{anchor}" if anchor else ""
        if path.endswith((".png", ".svg")):
            return f"{REPOSITORY}/{path}?raw=true"
        if anchor not in self._anchors.get(path, ()):
            return f"{REPOSITORY}/{path}{fragment}"
        if path == page and anchor:
            return fragment
        return posixpath.relpath(_file(path), posixpath.dirname(_file(page)) or ".") + fragment


def _index(language: str, quickstart: str, groups: dict[str, list[str]], titles: dict[str, str]) -> str:
    version = REPOSITORY.rpartition("/v")[2]
    _, _, introduction = quickstart.partition("\n")  # without its title
    parts = [
        f"# Rowlock {version} for {languages.NAMES[language]}",
        "Rowlock runs background tasks, schedules and workflows. Paths are relative to this file.",
        introduction.strip(),
        _LIST_HEADING.text,
    ]
    for heading, pages in groups.items():
        parts.append(f"### {heading}")
        parts.append("\n".join(f"- [{titles[page]}]({_file(page)})" for page in pages))
    parts.append(f"The [full manual]({REPOSITORY}/{CONTENTS}) also covers backups, monitoring and repairs.")

    index = "\n\n".join(parts) + "\n"
    size = len(index.encode())
    if size > MAX_INDEX_BYTES:
        raise PageError(
            f"the index has {size} bytes, and the limit is {MAX_INDEX_BYTES}: "
            f"shorten {QUICKSTART}, or add a page to OMITTED_PAGES in docs/offline/manual.py"
        )
    return index
