"""Tests docs/offline, which generates the manuals of the SDKs' packages. markdown-it-py reads them independently."""

import posixpath
import re
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from markdown_it import MarkdownIt

ROOT = Path(__file__).resolve().parents[3]
GENERATOR = ROOT / "docs/offline"
with mock.patch.object(sys, "path", [str(GENERATOR), *sys.path]):
    import blocks
    import languages
    import manual

VERSION = (ROOT / "cmd/rowlock/VERSION").read_text().strip()
RELEASE = f"{manual.REPOSITORY.rpartition('/')[0]}/v{VERSION}/"
LABELS = {"python": "python", "typescript": "ts"}

parse = MarkdownIt().enable("table").parse
deterministic = settings(derandomize=True, database=None, deadline=None, max_examples=200, suppress_health_check=list(HealthCheck))


def code(tokens):
    return [(token.info, token.content) for token in tokens if token.type == "fence"]


def links(tokens):
    children = [child for token in tokens for child in token.children or []]
    return [child.attrs.get("href") or child.attrs["src"] for child in children if child.type in ("link_open", "image")]


def headings(tokens):
    return [tokens[i + 1] for i, token in enumerate(tokens) if token.type == "heading_open"]


def anchors(tokens):
    texts = ["".join(child.content for child in heading.children) for heading in headings(tokens)]
    return {"".join(c for c in text.lower() if c.isalnum() or c in " -_").replace(" ", "-") for text in texts}


class Packages(unittest.TestCase):
    """The manuals that this checkout yields."""

    @classmethod
    def setUpClass(cls):
        cls.files = {language: manual.generate(ROOT, language) for language in LABELS}
        cls.tokens = {language: {name: parse(text) for name, text in files.items()} for language, files in cls.files.items()}

    def test_index_is_small_and_lists_every_page(self):
        for language, files in self.files.items():
            index = files["index.md"]
            self.assertLessEqual(len(index.encode()), 8000)
            self.assertIn(VERSION, index.split("\n")[0])
            listed = re.findall(r"(?m)^- \[.*\]\((.*)\)$", index.partition("## Pages")[2])
            self.assertCountEqual([*listed, "index.md"], files)
            self.assertLessEqual({"guides/retries.md", "reference/task-options.md", f"sdk/{language}/README.md"}, set(files))

    def test_index_has_the_tested_program(self):
        quickstart = dict(code(parse((ROOT / "docs/guides/first-task.md").read_text())))
        for language, label in LABELS.items():
            self.assertEqual(code(self.tokens[language]["index.md"])[:2], [("sh", "rowlock dev\n"), (label, quickstart[label])])

    def test_links_lead_to_a_heading_of_the_package_or_to_the_release(self):
        for language, pages in self.tokens.items():
            for name, link in [(name, link) for name, tokens in pages.items() for link in links(tokens)]:
                where = f"{language}: {name}: {link}"
                path, _, anchor = link.partition("#")
                if link.startswith(RELEASE):
                    self.assertTrue((ROOT / path.removeprefix(RELEASE).removesuffix("?raw=true")).exists(), where)
                elif "://" not in link:
                    file = posixpath.normpath(posixpath.join(posixpath.dirname(name), path)) if path else name
                    self.assertTrue(file in pages, where)
                    self.assertTrue(not anchor or anchor in anchors(pages[file]), where)

    def test_links_stay_offline_unless_the_package_lacks_their_target(self):
        for language, pages in self.tokens.items():
            for link in {link for tokens in pages.values() for link in links(tokens) if link.startswith(RELEASE)}:
                file, _, anchor = link.removeprefix(RELEASE).removeprefix("docs/").partition("#")
                if file in pages:
                    self.assertNotIn(anchor, {"", *anchors(pages[file])}, f"{language}: {link}")

    def test_pages_have_all_examples_of_their_language_and_no_others(self):
        for language, pages in self.tokens.items():
            others = {"go", "python", "ts"} - {LABELS[language]}
            for name, tokens in pages.items():
                self.assertFalse({label for label, _ in code(tokens)} & others, f"{language}: {name}")
                if name != "index.md":
                    source = ROOT / name if name.startswith("sdk/") else ROOT / "docs" / name
                    own = {block for block in code(parse(source.read_text())) if block[0] == LABELS[language]}
                    self.assertLessEqual(own, set(code(tokens)), f"{language}: {name}")

    def test_pages_have_no_comments(self):
        for language, files in self.files.items():
            self.assertEqual([name for name, text in files.items() if "<!--" in text], [], language)

    def test_command_fails_if_the_index_is_too_large(self):
        with tempfile.TemporaryDirectory() as clone:
            shutil.copytree(ROOT / "docs", f"{clone}/docs", ignore=shutil.ignore_patterns("site", "images"))
            Path(clone, "sdk").symlink_to(ROOT / "sdk")
            with open(f"{clone}/docs/guides/first-task.md", "a") as quickstart:
                quickstart.write("é" * (8001 - len(self.files["python"]["index.md"].encode())))
            command = [sys.executable, "-B", "docs/offline", "python", "."]
            done = subprocess.run(command, cwd=clone, capture_output=True, text=True, timeout=60)
            self.assertEqual(done.returncode, 1)
            self.assertIn("the limit is 8000", done.stderr)
            self.assertFalse(Path(clone, "manual").exists())


def select(page, language):
    return blocks.join(languages.select(blocks.split(page), language))


def fenced(*labels):
    return "".join(f"```{label}\nx\n```\n\n" for label in labels)


class Languages(unittest.TestCase):
    def test_a_shell_tab_is_introduced(self):
        page = fenced("go") + "<!-- from: a.py -->\n" + fenced("python", "ts", "sh", "text")
        self.assertEqual(select(page, "python") + "\n", fenced("python") + "Or, from the shell:\n\n" + fenced("sh", "text"))

    def test_the_command_that_runs_a_program_is_not(self):
        self.assertEqual(select(fenced("python", "sh"), "python") + "\n", fenced("python", "sh"))

    def test_marked_parts(self):
        page = "a\n\n<!-- begin python -->\n\n## b\n\n<!-- end python -->\n\nc\n"
        self.assertEqual(select(page, "python"), "a\n\n## b\n\nc\n")
        self.assertEqual(select(page, "typescript"), "a\n\nc\n")

    def test_rows_and_columns(self):
        rows = "| | Call |\n|---|--:|\n| Go | a |\n| Python | `b \\| c` |\n| Go, shell | d |\n"
        self.assertEqual(select(rows, "python"), "|  | Call |\n| --- | ---: |\n| Python | `b \\| c` |\n| Go, shell | d |\n")
        columns = "| Go | Python | Effect |\n|---|---|---|\n| a | b | c |\n"
        self.assertEqual(select(columns, "python"), "| Python | Effect |\n| --- | --- |\n| b | c |\n")

    def test_errors(self):
        for page, message in {
            "In Go:\n\n" + fenced("go"): "line 3: the example has no version for Python",
            "| a | b |\n|---|---|\n| Go | c |\n": "line 1: the table has no version for Python",
            "| a | b |\n|---|---|\n| c |\n": "differ in length",
            "a\n\n```sh\nx\n": "line 3: the block has no end",
            "a\n\n<!-- setup: x\n": "line 3: the block has no end",
            "<!-- begin go -->\n": "<!-- end go --> is missing",
            "<!-- begin go -->\n<!-- begin python -->\n": "line 2: unexpected",
            "<!-- begin go -->\n<!-- end python -->\n": "line 2: unexpected",
        }.items():
            with self.subTest(page), self.assertRaisesRegex(blocks.PageError, message):
                select(page, "python")


# Generated pages, in which code and comments contain text that resembles headings, links, comments and fences.
LOOKALIKES = ["# title", "[a](b.md)", "<!-- begin go", "``", "x", "", "| a | b |"]
WORDS = [
    "a",
    "é",
    "[a](b.md#c)",
    "![a](b.svg)",
    "[`a[0]`](#b)",
    "`f[a](b)`",
    "``a ` [b](c)``",
    "`a\n[b](c)`",
    r"[a\](b)",
    r"\`",
    "a\nb",
]

paragraphs = st.lists(st.sampled_from(WORDS), min_size=1, max_size=5).map(" ".join)
titles = st.builds("{} {}".format, st.sampled_from(["#", "###"]), st.sampled_from(["A b", "`a_b`: c-d?", "Él's (x)"]))
comments = st.lists(st.sampled_from([*LOOKALIKES, "```"]), max_size=3).map(lambda lines: "<!-- {} -->".format("\n".join(lines)))


@st.composite
def examples(draw):
    fence = draw(st.sampled_from(["```", "````"]))
    body = draw(st.lists(st.sampled_from([*LOOKALIKES, "<!-- a -->", "```go", fence[1:]]), max_size=4))
    lines = [fence + draw(st.sampled_from(["", "sh", "python"])), *body, fence]
    if draw(st.booleans()):
        return "\n".join(["- item", "", *(f"  {line}" for line in lines), "", "a"])
    return "\n".join(lines)


pages = st.lists(paragraphs | titles | comments | examples(), min_size=1, max_size=6).map(lambda parts: "\n\n".join(parts) + "\n")


class Parser(unittest.TestCase):
    @deterministic
    @given(pages)
    def test_reads_pages_as_markdown_it_does(self, page):
        tokens = parse(page)
        found = blocks.split(page)
        self.assertEqual(blocks.join(found), page)
        self.assertEqual(
            [(block.kind, block.line, block.language) for block in found if block.kind != "prose"],
            [
                ("code" if t.type == "fence" else "comment", t.map[0] + 1, t.info)
                for t in tokens
                if t.type in ("fence", "html_block")
            ],
        )
        self.assertEqual(set(map(blocks.anchor, blocks.headings(found))), anchors(tokens))
        self.assertEqual([target for b in found if b.kind == "prose" for target in blocks.targets(b.text)], links(tokens))

    @deterministic
    @given(paragraphs)
    def test_changes_only_the_targets_of_links(self, paragraph):
        changed = blocks.retarget(paragraph, lambda target: f"new/{target}")
        self.assertEqual(links(parse(changed)), [f"new/{target}" for target in links(parse(paragraph))])
        self.assertEqual(changed.replace("new/", ""), paragraph)
        self.assertEqual(changed.count("new/"), len(links(parse(paragraph))))

    @deterministic
    @given(st.lists(st.lists(st.sampled_from(["Go", "Python", "TypeScript", "", r"`a \| b`"]), min_size=3, max_size=3), max_size=4))
    def test_tables_keep_the_other_cells(self, rows):
        rows = [["", "Go", "Python"], ["Shell", "a", "b"], *rows]
        header, *body = ["| " + " | ".join(row) + " |\n" for row in rows]
        tokens = parse(select("".join([header, "|---|---|---|\n", *body]), "python"))
        expected = [cell.replace(r"\|", "|") for row in rows if row[0] not in ("Go", "TypeScript") for cell in (row[0], row[2])]
        self.assertEqual([token.content for token in tokens if token.type == "inline"], expected)
