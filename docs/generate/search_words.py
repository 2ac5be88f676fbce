"""Let the search find a name such as ``step_timeout`` both as a whole and by each of its words.

Splitting at underscores in the search's ``separator`` would split queries too, and ``max_rounds`` would then
find every heading with "max" or "rounds" before the key itself.
"""

import re

_SECTION_START = re.compile(r"(?=<h[1-6][ >])")
_TAG = re.compile(r"<[^>]*>")
_NAME = re.compile(r"[A-Za-z]\w*_\w+")


def add_hidden_words(html: str) -> str:
    """End each section of a page with a hidden paragraph that holds the words of the section's names."""
    return "".join(section + _list_words(section) for section in _SECTION_START.split(html))


def _list_words(section: str) -> str:
    names = dict.fromkeys(_NAME.findall(_TAG.sub(" ", section)))
    words = ", ".join(name.replace("_", " ") for name in names)
    return f"<p hidden>{words}</p>" if names else ""
