"""MQTT's topic filters: which are valid, and which topics they match."""

from vicinal._explore.mqtt.wire import Malformed

_SHARED = "$share/"


def is_shared(pattern: str) -> bool:
    """Return whether a filter has the form ``$share/GROUP/FILTER``, whose subscribers take turns."""
    return pattern.startswith(_SHARED)


def require_topic(topic: str) -> None:
    """Raise ``Malformed`` unless a message can have this topic."""
    if not topic or "+" in topic or "#" in topic:
        raise Malformed(f"a message with the topic {topic!r:.60}, which is empty or has a wildcard")


def require_filter(pattern: str) -> None:
    """Raise ``Malformed`` unless a client can subscribe to this filter."""
    levels = pattern.split("/")
    is_valid = bool(pattern) and "#" not in levels[:-1]
    is_valid &= all(level in ("+", "#") or not {"+", "#"} & {*level} for level in levels)
    if is_shared(pattern):
        is_valid &= levels[1] not in ("", "+") and bool("/".join(levels[2:]))
    if not is_valid:
        raise Malformed(f"the invalid topic filter {pattern!r:.60}")


def matches(pattern: str, topic: str) -> bool:
    """Return whether a valid filter matches a topic."""
    wanted = pattern.split("/")[2 if is_shared(pattern) else 0 :]
    levels = topic.split("/")
    if topic.startswith("$") and wanted[0] in ("+", "#"):
        return False
    if wanted[-1] == "#":
        wanted.pop()
        del levels[len(wanted) :]
    if len(wanted) != len(levels):
        return False
    return all(part in ("+", level) for part, level in zip(wanted, levels, strict=True))
