"""ASCII fallback for terminals without Unicode: replace drawing characters and escape all others."""

from __future__ import annotations

# ASCII substitutes for box-drawing characters, bars and arrows. Each has the same width, to keep alignment.
_ASCII_SUBSTITUTES = dict(
    zip(
        "─│├└┌┐┘┤┬┴┼━█→↘↓↙←↖↑↗✓✗…–—×·▸●╲",
        "-|+`,.'++++-#>\\v/<\\^/+x.--x.>*\\",
        strict=True,
    )
)
_BRAILLE = range(0x2800, 0x2900)
# A braille character is a grid of dots, 2 wide and 4 high. Entry k is the (x, y) position of the dot that bit
# k of the character's code turns on.
_DOTS = ((0, 0), (0, 1), (0, 2), (1, 0), (1, 1), (1, 2), (0, 3), (1, 3))


def replace_unencodable(text: str, encoding: str) -> str:
    """Replace the characters of ``text`` that ``encoding`` cannot represent."""
    return "".join(
        character if _can_encode(encoding, character) else _ascii_substitute(character) for character in text
    )


def _can_encode(encoding: str, character: str) -> bool:
    try:
        character.encode(encoding)
    except UnicodeEncodeError:
        return False
    return True


def _ascii_substitute(character: str) -> str:
    if ord(character) in _BRAILLE:
        return _braille_to_ascii([dot for bit, dot in enumerate(_DOTS) if ord(character) >> bit & 1])
    return _ASCII_SUBSTITUTES.get(character) or character.encode("ascii", "backslashreplace").decode()


def _braille_to_ascii(dots: list[tuple[int, int]]) -> str:
    """Return the ASCII character that best resembles a line through these braille dots."""
    if not dots:
        return " "
    left, right = ([row for column, row in dots if column == side] for side in (0, 1))
    if not left or not right:
        return "|" if len(dots) > 2 else "."
    slope = sum(right) / len(right) - sum(left) / len(left)
    if abs(slope) < 1:
        return "-" if len({row for _, row in dots}) < 3 else "|"
    return "\\" if slope > 0 else "/"
