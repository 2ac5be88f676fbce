"""Let PyYAML write subclasses of ``str`` and ``dict``, which it would refuse, without importing it."""

from __future__ import annotations

import sys

_PLAIN_TYPES: dict[type, type] = {}


def write_in_yaml_as(plain_type: type, subclass: type) -> None:
    """Have PyYAML write a subclass as its plain type, if the program uses that library now or later."""
    _PLAIN_TYPES[subclass] = plain_type
    _add_representers()
    if "yaml" not in sys.modules and _IMPORT_WATCH not in sys.meta_path:
        sys.meta_path.insert(0, _IMPORT_WATCH)


def _add_representers() -> None:
    for name in ("SafeDumper", "Dumper"):
        representers = getattr(getattr(sys.modules.get("yaml"), name, None), "yaml_representers", {})
        for subclass in tuple(_PLAIN_TYPES):
            representers.setdefault(subclass, lambda to, x: to.represent_data(_PLAIN_TYPES[type(x)](x)))


class _ImportWatch:
    """A finder that finds nothing, but sees when PyYAML is imported."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> None:
        if name == "yaml.cyaml":  # the package always looks for this module, just after its dumpers
            _add_representers()


_IMPORT_WATCH = _ImportWatch()
