"""Parse numbers in spreadsheet formats: 1234.5, 1,234.5 or, with a decimal comma, 1.234,5."""

from __future__ import annotations

import math
import re
import unicodedata
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable

_GROUPED = re.compile(r"[-+]?\d{1,3}(,\d{3})+\Z")


def decimal_point(texts: Iterable[str]) -> str:
    """Detect whether these numbers use ``.`` or ``,`` as the decimal mark. The other one groups thousands.

    Raises:
        ValueError: if they are ambiguous, like 1,234. The message is the first ambiguous number.
    """
    commas = [text for text in texts if "," in text]
    if not commas:
        return "."
    if any(text.rfind(".") > text.rfind(",") for text in commas):
        return "."
    if all(map(_GROUPED.match, commas)):
        raise ValueError(commas[0])
    return ","


def amount(text: str, point: str) -> float:
    """Parse a number with the decimal mark ``point``.

    Raises:
        ValueError: if the text is not a finite number.
    """
    # remove spaces, including narrow ones: 1 234,5
    text = "".join(unicodedata.normalize("NFKC", text).split())
    plain = text.replace(",", "") if point == "." else text.replace(".", "").replace(",", ".")
    value = float(plain)
    if not math.isfinite(value):
        raise ValueError(text)
    return value
