"""How to take apart and rebuild the types of the standard library.

The tables are keyed by name, so that a module is imported only when one of its values occurs.
"""

import builtins
import importlib
import math
import re
import reprlib
from collections import ChainMap, Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Collection
from datetime import date, datetime, time, timedelta, timezone
from operator import itemgetter
from pathlib import Path, PurePosixPath, PureWindowsPath
from types import SimpleNamespace
from typing import Any, NamedTuple

FACTORIES = {kind.__name__: kind for kind in (bool, int, float, str, tuple, list, set, dict, Counter, deque)}
_MAX_DECIMAL_BITS = 10_000  # Python writes no integer of more than 4,300 digits as a decimal
_are_flat = frozenset({int, float, str}).issuperset
_ZONE_KEY = re.compile(r"[\w+-]+(/[\w+-]+)*", re.ASCII)


class UnsupportedValue(TypeError):
    """A value can be neither rebuilt nor converted.

    Attributes:
        part: that value, which may lie within a larger one.
        got: the beginning of the message, which names its type and its path in the larger value.
        advice: what to do. If there is none, ``expected`` says what would be accepted.
    """

    def __init__(self, part: object, advice: str = "", path: str = "", *, expected: str = "") -> None:
        where = f" at {path}" if path else ""
        self.got = f"got a value of type {type(part).__name__}{where}"
        super().__init__(f"{self.got}; {advice}" if advice else f"{self.got}; expected {expected}")
        self.part = part
        self.advice = advice
        self.expected = expected


class KnownType(NamedTuple):
    """How the values of one type are taken apart and rebuilt. ``instances.py`` defines content and details.

    Attributes:
        content_type: the type of the content. Received data is checked against it before ``build``, since a
            huge range in place of a tuple could exhaust the memory.
        read: returns the content of a value.
        build: returns the value, given its content and its details.
        list_details: returns what else ``build`` needs, such as the length limit of a deque.
        show: returns the plain data that tables and checks see, if that is not the content.
    """

    content_type: type
    read: Callable[[Any], Any]
    build: Callable[..., Any]
    list_details: Callable[[Any], tuple[Any, ...]] = lambda value: ()
    show: Callable[[Any], Any] | None = None


def sort_members(members: Collection[Any]) -> list[Any]:
    """Sort the members of a set, also if they cannot be compared."""
    if _are_flat(map(type, members)):
        return _sort_or_spell(members)
    keyed = [(_make_sort_key(member), member) for member in members]
    try:
        return [member for _, member in sorted(keyed, key=itemgetter(0))]
    except TypeError:
        return [member for _, member in sorted(keyed, key=lambda pair: repr(pair[0]))]


def _sort_or_spell(keys: Collection[Any]) -> list[Any]:
    try:
        return sorted(keys)
    except TypeError:
        return sorted(keys, key=repr)


def _make_sort_key(member: Any) -> Any:
    """Return a key for sorting. Sets become sorted lists, because ``<`` on sets only tests for inclusion."""
    if isinstance(member, frozenset):
        return _sort_or_spell([*map(_make_sort_key, member)])
    return tuple(map(_make_sort_key, member)) if type(member) is tuple else member


def require_type(part: object, cls: type) -> Any:
    """Return a decoded part, or raise ``ValueError`` if it has another type."""
    if not isinstance(part, cls):
        raise ValueError(f"got {reprlib.repr(part)}; expected a {cls.__name__}")
    return part


def import_later(module: str, name: str) -> Callable[..., Any]:
    """Return a function that imports a class, and calls it with the same arguments."""
    return lambda *arguments: getattr(importlib.import_module(module), name)(*arguments)


def to_standard_zone(zone: Any) -> Any:
    """Return a ``timezone`` or ``ZoneInfo`` with the rules of a zone, which may be of pytz or dateutil."""
    if zone is None or type(zone) is timezone:
        return zone
    key = getattr(zone, "key", None)
    if key and type(zone).__module__ == "zoneinfo":
        return zone
    if not key and (offset := zone.utcoffset(None)) is not None:
        return timezone(offset)
    key = key or getattr(zone, "zone", None) or str(getattr(zone, "_filename", "")).partition("zoneinfo/")[2]
    try:
        return _build_zone(key)
    except ValueError, KeyError:  # it has no name, or one that the system's database lacks
        raise UnsupportedValue(
            zone, expected='a zone with a name, such as ZoneInfo("Europe/Berlin")'
        ) from None


def _build_zone(key: str) -> object:
    from zoneinfo import ZoneInfo

    if not _ZONE_KEY.fullmatch(key):
        raise ValueError(f"got {key!r:.100}; expected the name of a time zone")
    return ZoneInfo(key)


def _list_clock_details(moment: Any) -> tuple[Any, ...]:
    """Return the zone and the fold of a time, unless its ISO text says it all."""
    zone = to_standard_zone(moment.tzinfo)
    fold = moment.fold
    if zone is not moment.tzinfo and isinstance(moment, datetime):  # pytz has no fold
        fold = moment.astimezone(zone).fold
    is_in_text = zone is None or (type(zone) is timezone and not _list_zone_name(zone))
    return () if is_in_text and not fold else (zone, fold)


def _list_zone_name(zone: Any) -> tuple[Any, ...]:
    return tuple(zone.__getinitargs__()[1:])


def _describe_clock_type(cls: Any) -> KnownType:
    def build(text: str, *details: Any) -> object:
        moment = cls.fromisoformat(text)
        return moment.replace(tzinfo=details[0], fold=details[1]) if details else moment

    return KnownType(str, cls.isoformat, build, _list_clock_details)


def _write_fraction(number: Any) -> str:
    if max(number.numerator.bit_length(), number.denominator.bit_length()) < _MAX_DECIMAL_BITS:
        return str(number)
    return f"{number.numerator:#x}/{number.denominator:#x}"


def _build_fraction(text: str) -> object:
    from fractions import Fraction

    return Fraction(*(int(part, 0) for part in text.split("/")))


def _show_exact_number(number: Any) -> float | str:
    """Return a Decimal or a Fraction as a float, or as text if no float is near it."""
    try:
        nearest = float(number)
    except OverflowError:
        return _write_fraction(number)
    return nearest if not math.isinf(nearest) else str(number)


def _build_dict(pairs: list[Any]) -> dict[Any, Any]:
    return dict(require_type(pair, list) for pair in pairs)


def _list_factory(table: Any) -> tuple[str, ...]:
    return () if table.default_factory is None else (table.default_factory.__name__,)


def _describe_text_type(build: Callable[[str], object]) -> KnownType:
    return KnownType(str, str, build)


_IP_TYPES = [f"IPv{version}{kind}" for version in (4, 6) for kind in ("Address", "Network", "Interface")]

STANDARD_TYPES = {
    # The encodings have their own forms for the first five. These entries are for a user's data that looks
    # like such a form, and for the instances that earlier versions have stored.
    "tuple": KnownType(list, list, tuple),
    "dict": KnownType(list, lambda x: [*map(list, x.items())], _build_dict),
    "list": KnownType(tuple, tuple, list),
    "set": KnownType(tuple, lambda members: tuple(sort_members(members)), set),
    "frozenset": KnownType(tuple, lambda members: tuple(sort_members(members)), frozenset),
    "frozendict": KnownType(dict, dict, lambda items: vars(builtins)["frozendict"](items)),
    "range": KnownType(tuple, lambda x: (x.start, x.stop, x.step), lambda x: range(*x), show=list),
    "collections.Counter": KnownType(dict, dict, Counter),
    "collections.OrderedDict": KnownType(dict, dict, OrderedDict),
    "collections.ChainMap": KnownType(list, lambda x: x.maps, lambda maps: ChainMap(*maps), show=dict),
    "collections.deque": KnownType(
        tuple,
        tuple,
        lambda items, limit=None: deque(items, limit and int(limit)),
        lambda items: () if items.maxlen is None else (items.maxlen,),
    ),
    "collections.defaultdict": KnownType(
        dict, dict, lambda items, factory="": defaultdict(FACTORIES.get(factory), items), _list_factory
    ),
    "types.SimpleNamespace": KnownType(dict, vars, SimpleNamespace),
    "array.array": KnownType(
        list, list, lambda items, code: import_later("array", "array")(code, items), lambda x: (x.typecode,)
    ),
    "bytes": KnownType(str, bytes.hex, bytes.fromhex),
    "bytearray": KnownType(bytes, bytes, bytearray),
    "complex": KnownType(tuple, lambda x: (x.real, x.imag), lambda parts: complex(*parts)),
    "decimal.Decimal": KnownType(str, str, import_later("decimal", "Decimal"), show=_show_exact_number),
    "fractions.Fraction": KnownType(str, _write_fraction, _build_fraction, show=_show_exact_number),
    "datetime.date": KnownType(str, date.isoformat, date.fromisoformat),
    "datetime.time": _describe_clock_type(time),
    "datetime.datetime": _describe_clock_type(datetime),
    "datetime.timedelta": KnownType(
        tuple, lambda x: (x.days, x.seconds, x.microseconds), lambda parts: timedelta(*parts), show=str
    ),
    "datetime.timezone": KnownType(timedelta, lambda x: x.utcoffset(None), timezone, _list_zone_name, str),
    "zoneinfo.ZoneInfo": KnownType(str, lambda zone: to_standard_zone(zone).key, _build_zone),
    "pathlib.PosixPath": _describe_text_type(Path),
    "pathlib.WindowsPath": _describe_text_type(Path),
    "pathlib.PurePosixPath": _describe_text_type(PurePosixPath),
    "pathlib.PureWindowsPath": _describe_text_type(PureWindowsPath),
    "uuid.UUID": _describe_text_type(import_later("uuid", "UUID")),
    **{f"ipaddress.{name}": _describe_text_type(import_later("ipaddress", name)) for name in _IP_TYPES},
}
