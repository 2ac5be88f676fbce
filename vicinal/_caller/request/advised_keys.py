"""Tell a Python caller where the key of a scenario goes.

The key is found in the notice's text. A field would not get here: the notice on a failed run quotes its
verdict, which may come from an agent's result, and a sweep repeats notices from its stored rows.
"""

import re

from vicinal._base.spelling import choose_spelling
from vicinal.interface.plugins import BadFamily

_VALUE = r'"[^"]*"|\[[^\]]*\]|true|false|-?\d+(?:\.\d+)?(?:e[-+]?\d+)?(?!,?\d)'
# As in `set record.agents = 1001`, `raise stopping.tolerance` and `"islands" to notices.ignore`.
_SETTING = re.compile(
    rf'(?:(?P<item>"[^"]*") to |\b(?P<lead>\w+) )(?P<key>[a-z]+\.[a-z_]+)(?!\.?\w)'
    rf"(?: = (?P<value>{_VALUE}))?"
)
# These words advise the key after them. After others, such as "because", a key states a fact about the run.
_ADVISING_WORDS = ("set", "raise", "lower", "add", "use", "try", "write")
_IN_PYTHON = {"true": "True", "false": "False", None: "..."}


def explain_advised_key(notice: str) -> str:
    """Return a sentence that shows in ``overrides=`` the first key which a notice advises, and any that "and"
    joins to it. Return "" on the command line, or if the notice advises no key.
    """
    entries: list[str] = []
    for setting in _SETTING.finditer(notice):
        lead = (setting["lead"] or "").lower()
        if entries and lead != "and":
            break
        value = f"[{setting['item']}]" if setting["item"] else setting["value"]
        if (entries or setting["item"] or lead in _ADVISING_WORDS) and _is_scenario_key(setting["key"]):
            entries.append(f'"{setting["key"]}": {_IN_PYTHON.get(value, value)}')
    if not entries:
        return ""
    return choose_spelling(command="", python=f"In Python, set keys as in overrides={{{', '.join(entries)}}}")


def find_keys_named(name: str) -> list[str]:
    """Return ``section.name`` for each section of a scenario that can have this key."""
    from vicinal.topologies._loading.validation_errors import find_sections_with_key

    try:
        return find_sections_with_key(name)
    except BadFamily:  # a broken plugin is reported when it is used
        return []


def _is_scenario_key(key: str) -> bool:
    from vicinal.topologies._loading.validation_errors import MODEL_SELECTOR_KEYS, list_settable_keys

    section, _, name = key.partition(".")
    # Only the sections of plugins are worth the import of all mechanisms.
    return key in (find_keys_named(name) if section in MODEL_SELECTOR_KEYS else list_settable_keys(section))
