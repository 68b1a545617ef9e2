"""Writes the manual that an SDK's package includes: the pages for its language, and an index.

Usage: python3 docs/offline python|typescript DIRECTORY

It replaces DIRECTORY/manual. pip and npm run it when they build a package, often on a machine without Go, so it uses only Python's
standard library.
"""

import argparse
import shutil
import sys
from pathlib import Path

import manual
from blocks import PageError

ROOT = Path(__file__).resolve().parents[2]

parser = argparse.ArgumentParser(description="Write an SDK's manual to DIRECTORY/manual.")
parser.add_argument("language", choices=manual.OWN_PAGES)
parser.add_argument("directory", type=Path)
arguments = parser.parse_args()

try:
    files = manual.generate(ROOT, arguments.language)
except (PageError, OSError) as error:
    sys.exit(f"cannot generate the manual of the package: {error}")

destination = arguments.directory / "manual"
if destination.exists():
    shutil.rmtree(destination)
for name, text in files.items():
    path = destination / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(text.encode())
