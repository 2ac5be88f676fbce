"""Encode and decode the JSON messages between an agent and its owner."""

import json
from typing import TYPE_CHECKING, Any

from vicinal.topologies._files.text_decoding import decode_text

if TYPE_CHECKING:
    from vicinal._standing.member.decision import Decision
    from vicinal._standing.member.mechanism_interface import Vector
    from vicinal._standing.member.schedule import Schedule

# The format version of the JSON objects that the agent publishes. Adding a key needs no new version.
FORMAT = 1
# The maximum size of a message from the owner, in bytes.
MAX_OWNER_MESSAGE_BYTES = 65_536
# The fields of a decision that have one entry for each resource.
PER_RESOURCE_FIELDS = ("share", "limit", "fallback", "price")


def encode_versioned_json(data: object) -> bytes:
    """Encode a value as JSON. If the value is a dict, insert the format version as its first key."""
    return json.dumps({"format": FORMAT, **data} if isinstance(data, dict) else data).encode()


def vector_to_json(vector: Vector | None) -> float | list[float] | None:
    """Convert a vector with one entry per resource to JSON data. Return a number if it has one entry, a
    list if it has several, and None if it is empty.
    """
    if not vector:
        return None
    return vector[0] if len(vector) == 1 else list(vector)


def decision_to_json(decision: Decision) -> dict[str, object]:
    """Return a decision as the JSON object that is published, printed and exported."""
    amounts = {name: vector_to_json(getattr(decision, name)) for name in PER_RESOURCE_FIELDS}
    money = {"due": decision.due, "imbalance": decision.imbalance}
    return {"format": FORMAT, **decision.as_dict(), **amounts, **money}


def schedule_to_json(schedule: Schedule) -> dict[str, object]:
    """Return a schedule as the JSON object that devices receive."""
    steps = [[start, vector_to_json(limit)] for start, limit in schedule.steps]
    return {"id": schedule.id, "revision": schedule.revision, "steps": steps}


def parse_input(payload: bytes) -> dict[str, object]:
    """Parse an owner's message that changes the agent's private input. Treat an empty message as an empty
    JSON object.

    Raises:
        ValueError: if the message is too large or not a JSON object.
    """
    if len(payload) > MAX_OWNER_MESSAGE_BYTES:
        raise ValueError(f"the message has {len(payload):,} bytes; the limit is {MAX_OWNER_MESSAGE_BYTES:,}")
    text = decode_text(payload).strip()
    try:
        data = json.loads(text or "{}", object_pairs_hook=reject_duplicate_keys)
    except json.JSONDecodeError as error:
        raise ValueError(f"got {text[:60]!r}; expected a JSON object ({error})") from None
    except RecursionError:
        raise ValueError("the message is nested too deeply; expected a JSON object") from None
    if not isinstance(data, dict):
        raise ValueError(f"got {text[:60]!r}; expected a JSON object with keys of the input")
    return data


def parse_acknowledgement(payload: bytes) -> str:
    """Return the schedule id in a message: plain text, a JSON string, or a JSON object with ``id``.

    Raises:
        ValueError: if the message has none of these forms.
    """
    if len(payload) <= MAX_OWNER_MESSAGE_BYTES and not payload.lstrip().startswith(b"{"):
        return decode_text(payload).strip().strip('"')
    schedule_id = parse_input(payload).get("id")
    if not isinstance(schedule_id, str):
        raise ValueError('expected the id of a schedule, or {"id": "..."}')
    return schedule_id


def reject_duplicate_keys(pairs: list[tuple[str, object]]) -> dict[str, object]:
    """Build a JSON object from its pairs, and raise ``ValueError`` if a key is repeated."""
    data: dict[str, Any] = {}
    for key, value in pairs:
        if key in data:
            raise ValueError(f"the key {key[:60]!r} is given twice")
        data[key] = value
    return data
