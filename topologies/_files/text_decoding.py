"""Decode text files, handling byte-order marks, UTF-16 and all kinds of line endings."""

from __future__ import annotations

import codecs
import re

# Test for UTF-32 before UTF-16, because their little-endian byte-order marks begin with the same bytes.
_BYTE_ORDER_MARKS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)

# The letters of Western European languages that ASCII lacks.
_WESTERN_LETTERS = "À-ÏÑ-ÖØ-Üßà-ïñ-öø-üœ"
# This pattern detects text that was wrongly decoded as cp1252. It matches an unusual character, three
# accented letters in a row (misread Cyrillic or Greek), or £ or ³ before a letter (misread Polish Ł and ł).
_NOT_WESTERN = re.compile(
    rf"[^\t\n\r -~{_WESTERN_LETTERS}\xa0€£°µ²³±×·–—‘’“”„…]|[{_WESTERN_LETTERS}]{{3}}|[£³][^\W\d]"
)


class TextDecodingError(ValueError):
    """A file is not valid in its encoding. The message names the line and the byte."""


def decode_text(data: bytes, encoding: str | None = None) -> str:
    """Decode a file, remove any byte-order mark, and convert line endings to ``\\n``.

    Args:
        data: the whole file.
        encoding: a Python encoding name. The default follows the byte-order mark, or is UTF-8.

    Raises:
        TextDecodingError: naming the first invalid byte.
        LookupError: if the encoding is unknown.
    """
    mark, detected = next(
        (pair for pair in _BYTE_ORDER_MARKS if data.startswith(pair[0])),
        (b"", _guess_unmarked_encoding(data)),
    )
    used = detected if encoding is None else encoding
    try:
        text = data[len(mark) if encoding is None else 0 :].decode(used)
    except UnicodeDecodeError as error:
        start = error.start + (len(mark) if encoding is None else 0)
        line = data.count(b"\n", 0, start) + 1
        raise TextDecodingError(
            f"line {line}: byte {start}, 0x{data[start]:02x}, is not {used.upper()}"
        ) from None
    return text.removeprefix("\ufeff").replace("\r\n", "\n").replace("\r", "\n")


def decode_with_cp1252_fallback(data: bytes, notes: list[str]) -> str:
    """Decode a file like ``decode_text``, but fall back to cp1252 if that gives plausible Western European
    text.

    Excel saves CSV files in cp1252 in Western Europe and the Americas. The guess is reported in ``notes``.
    """
    try:
        return decode_text(data)
    except TextDecodingError:
        partly_utf8 = not data.decode("utf-8", "ignore").isascii()
        if partly_utf8 or _NOT_WESTERN.search(data.decode("cp1252", "replace")):
            raise
    text = decode_text(data, "cp1252")
    word = next(word for word in re.split(r'[ \t\n,;|"]', text) if not word.isascii())
    notes.append(f'the file is not UTF-8 and is read as cp1252; set `encoding` if "{word[:40]}" is wrong')
    return text


def _guess_unmarked_encoding(data: bytes) -> str:
    """Detect UTF-16 without a byte-order mark from its alternating zero bytes; otherwise assume UTF-8."""
    head = data[:1000]
    odd, even = head[1::2].count(0), head[::2].count(0)
    if odd > len(head) // 4 and not even:
        return "utf-16-le"
    if even > len(head) // 4 and not odd:
        return "utf-16-be"
    return "utf-8"
