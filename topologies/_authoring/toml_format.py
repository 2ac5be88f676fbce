"""Format values as TOML, which the standard library can only read."""

import datetime
import json
import os
import re
from collections.abc import Mapping


def format_key(key: str) -> str:
    """Return a key, quoted if necessary."""
    return key if re.fullmatch(r"[A-Za-z0-9_-]+", key) else format_value(key)


def format_value(value: object) -> str:
    """Format a value as one line of TOML. Dict entries whose value is None are omitted."""
    if isinstance(value, Mapping):
        pairs = [f"{format_key(str(k))} = {format_value(v)}" for k, v in value.items() if v is not None]
        return f"{{ {', '.join(pairs)} }}" if pairs else "{}"
    if isinstance(value, list | tuple):
        return f"[{', '.join(map(format_value, value))}]"
    if isinstance(value, float):
        return repr(float(value))
    if isinstance(value, datetime.date | datetime.time):
        return value.isoformat()
    if isinstance(value, bytes):
        raise TypeError("TOML has no bytes")
    # JSON's escapes are those of TOML, which also forbids a bare DEL.
    return json.dumps(value, ensure_ascii=False, default=os.fspath).replace("\x7f", "\\u007f")


def format_entry(key: str, value: object, width: int = 100) -> list[str]:
    """Return the TOML lines for ``key = value``, where ``key`` is already quoted if necessary. Dicts and
    nested lists that exceed ``width`` are split over several lines.
    """
    line = f"{key} = {format_value(value)}"
    if len(line) > width and isinstance(value, Mapping) and value:
        entries = ((f"{key}.{format_key(k)}", v) for k, v in value.items() if v is not None)
        return [text for name, item in entries for text in format_entry(name, item, width)]
    if len(line) > width and isinstance(value, list) and any(isinstance(v, list | dict) for v in value):
        return [f"{key} = [", *(f"    {format_value(item)}," for item in value), "]"]
    return [line]
