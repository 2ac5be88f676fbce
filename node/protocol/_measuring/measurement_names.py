"""The measurements that the recorder accepts: their names, their number and their values."""

import functools
import math
from collections.abc import Mapping

from vicinal.node.protocol.errors import AgentError

# The maximum number of measurement names in a batch.
MAX_COLUMNS = 8192
# Longer arrays are not recorded. Each entry is a row of the record for every agent and round, so the weights
# of a model would take more time and space than the run itself.
MAX_RECORDED_ENTRIES = 1000
MAX_NAME_LENGTH = 64
MEASUREMENT_NAME_RULE = f"1 to {MAX_NAME_LENGTH} printable characters"
# Measurements from before the first round have this prefix. They are stored in round 0, where they would
# otherwise be overwritten by the measurements after that round.
INITIAL_PREFIX = "initial."
# The names of a batch may take this many bytes of UTF-8, which leaves room in a message for its values.
_MAX_NAME_BYTES = 80 * MAX_COLUMNS
# A protocol may make up a new name in every round.
_MAX_NOTICES = 8
# Among 10,000 names, two share this many hexadecimal digits by a chance of 2e-7.
_DIGEST_LENGTH = 12


def is_measurement_name(name: object) -> bool:
    """Return whether the recorder accepts this name. What vicinal adds to a name does not count as length."""
    if not (isinstance(name, str) and name and name.isprintable()):
        return False
    return (
        len(name) <= MAX_NAME_LENGTH
        or len(_strip_index(name).removeprefix(INITIAL_PREFIX)) <= MAX_NAME_LENGTH
    )


@functools.lru_cache(maxsize=MAX_COLUMNS)
def name_measurement(kind: str, subject: str) -> str:
    """Return ``kind.subject``, for a subject that a user has named, such as a link.

    If the recorder would refuse that name, or take it for an entry of another, it is cut and gets a digest.
    """
    name = f"{kind}.{subject}"
    if len(name) <= MAX_NAME_LENGTH and name.isprintable() and "." not in subject:
        return name
    import hashlib

    digest = hashlib.sha256(subject.encode(errors="backslashreplace")).hexdigest()[:_DIGEST_LENGTH]
    readable = "".join(c if c.isprintable() and c != "." else "_" for c in subject)
    return f"{kind}.{readable}"[: MAX_NAME_LENGTH - _DIGEST_LENGTH - 1] + f"~{digest}"


def _strip_index(name: str) -> str:
    """Return ``x`` for the entry ``x.3`` of an array, and any other name unchanged."""
    stem, _, index = name.rpartition(".")
    return stem if stem and index.isdecimal() and len(index) <= len(str(MAX_COLUMNS)) else name


def select_recordable(record: Mapping[str, float], notices: dict[str, None]) -> Mapping[str, float]:
    """Return the measurements that the recorder accepts, and add a notice about each of the others."""
    refused = _explain_refused_names(tuple(record))
    if not refused:
        return record
    for notice in refused.values():
        if len(notices) < _MAX_NOTICES:
            notices[notice] = None
    return {name: value for name, value in record.items() if name not in refused}


@functools.lru_cache(maxsize=16)
def _explain_refused_names(names: tuple[str, ...]) -> dict[str, str]:
    """Return a notice for each name that is invalid or one too many. The longest arrays give way first."""
    refused = {}
    entries_by_array: dict[str, list[str]] = {}
    for name in names:
        stem = _strip_index(name) if isinstance(name, str) else name
        if is_measurement_name(name):
            entries_by_array.setdefault(stem, []).append(name)
        else:
            refused[name] = f"record[{stem!r:.100}] was left out; expected a name of {MEASUREMENT_NAME_RULE}"
    count = size = 0
    for stem, entries in sorted(entries_by_array.items(), key=lambda item: len(item[1])):
        count += len(entries)
        size += len("".join(entries).encode())
        if count > MAX_COLUMNS or size > _MAX_NAME_BYTES:
            limit = (
                f"{MAX_COLUMNS:,} numbers" if count > MAX_COLUMNS else f"{_MAX_NAME_BYTES:,} bytes of names"
            )
            notice = f"record[{stem!r}] was left out; expected at most {limit} from an agent in a round"
            refused |= dict.fromkeys(entries, notice)
    return refused


def are_finite_floats(record: Mapping[str, object]) -> bool:
    """Return whether all measurements are of the usual kind, which is stored as it is."""
    for value in record.values():  # noqa: SIM110 (a generator is slow)
        if not isinstance(value, float) or not math.isfinite(value):
            return False
    return True


def select_finite_measurements(agent: str, record: Mapping[str, float]) -> Mapping[str, float]:
    """Return the measurements that are neither NaN nor infinite. If all are finite, return ``record`` itself.

    Raises:
        AgentError: naming a measurement that is not a number.
    """
    try:
        if all(map(math.isfinite, record.values())):
            return record
    except TypeError:
        pass  # the loop below names the measurement
    finite = {}
    for name, value in record.items():
        try:
            if math.isfinite(value):
                finite[name] = value
        except TypeError:
            raise AgentError(
                f"agent {agent}: record[{name!r}] is of type {type(value).__name__}; expected a number. "
                f"Record the entries of a vector as {name}.0, {name}.1, ..."
            ) from None
    return finite
