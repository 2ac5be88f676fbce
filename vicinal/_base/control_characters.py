"""Keep the characters that a terminal would obey out of errors and notices, which may quote any text."""

_CONTROLS_AS_BLANKS = {code: " " for code in (*range(0x20), *range(0x7F, 0xA0)) if chr(code) not in "\t\n"}


def blank_control_characters(text: str) -> str:
    """Return a text with a blank for each control character, apart from line breaks and tabs."""
    return text.translate(_CONTROLS_AS_BLANKS)
