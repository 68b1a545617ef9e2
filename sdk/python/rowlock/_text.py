"""Text from files, and text for the servers, which accept only valid UTF-8."""

from __future__ import annotations

import json
import re

LARGE_VALUES = "https://github.com/rowlock/rowlock/blob/v0.13.0/docs/guides/large-values.md"
"""The URL of the guide to large values. Size errors end with it. `make version` keeps it current."""

_MAX_FILE_BYTES = 4 << 20  # far more than any file of tokens or keys needs

_ERROR_TYPE = re.compile(r"""(?:step ['"].*?['"] failed: )?(?:[\w<>]+\.)*(_*[A-Z]\w*|\w+error)(?:: |\n|$)""")
_TYPESCRIPT_ERROR_TYPE = re.compile(r" \[error type: ([^\s\[\]]{1,256})\]$")


def truncate(text: str, max_bytes: int) -> str:
    """Cut text to at most `max_bytes` of UTF-8 without splitting a character. Lone surrogates become question marks."""
    return text[:max_bytes].encode("utf-8", "replace")[:max_bytes].decode("utf-8", "ignore")


def character_boundary(data: bytes | bytearray, limit: int) -> int:
    """Return the largest offset up to `limit` at which UTF-8 data can be split."""
    end = min(limit, len(data))
    while 0 < end < len(data) and data[end] & 0xC0 == 0x80:
        end -= 1
    return end


def error_type(message: str) -> str:
    """Return the class name in the message of a failure, without its module, or an empty string."""
    return match[1] if (match := _TYPESCRIPT_ERROR_TYPE.search(message) or _ERROR_TYPE.match(message)) else ""


def read_lines(path: str) -> list[str]:
    """Return the lines of a file in UTF-8, or in the encoding that its byte order mark names, as Windows tools write it."""
    with open(path, "rb") as file:
        data = file.read(_MAX_FILE_BYTES + 1)
    if len(data) > _MAX_FILE_BYTES:
        raise OSError(f"{path} is larger than {_MAX_FILE_BYTES >> 20} MiB")
    return data.decode(json.detect_encoding(data)).splitlines()
