"""Parse a unit that is made of watts, joules, times and degrees, such as ``MW/min`` or ``EUR/(MW² h)``."""

import re
import unicodedata
from fractions import Fraction
from typing import NamedTuple

from vicinal.topologies._tables.units import respell_units, seconds_per_unit

WATTS = {"": 1, "k": 10**3, "M": 10**6, "G": 10**9, "T": 10**12}
_SIZE_OF_PREFIX = {prefix.lower(): size for prefix, size in WATTS.items()}
_PER = r"(?:/|(?<![a-z])(?:p[aeo]r|pro|pr\.?|je|an?|each|every)[ ])"
_DEGREE = r"(?:(?:[°o˚]|deg(?:rees?)?\.?|grad)[ ]?)?(?:celsius|fahrenheit|kelvin|[cfk])|°|deg(?:rees?)?"
_TIME = r"(?:s|sec|second|min|minute|h|hr|hour|d|day)s?"
# Spellings to replace before ``respell_units``, which would turn "kW h-1" into "kWh-1".
_SPELLINGS = (
    (rf"[ ·⋅*.]({_TIME})\^?-1", r"/\1"),
    (r"(?<![a-z])(?:std|stunde|heure|hora|uur)(?![a-z])|(?<=\d)hr", "h"),
    (r"wattstunden?", "watt-hours"),
    (r"giga[- ]?watts?", "GW"),
    (r"centigrade|celcius", "celsius"),
    (r"\+ ?/ ?-", "±"),
    # A row is one device with one stay, so these divide by 1.
    (rf"{_PER} ?(?:car|ev|vehicle|charger|battery|device|session|stay|way|direction)(?![a-z])", " "),
)
# One factor of a unit, such as "/15 min", "MW2h" or "kW-1".
_FACTOR = re.compile(
    rf"""(?:(?P<per>{_PER})[ ]*(?:(?P<count>[1-9]\d{{0,5}})[ -]?)?)?
    (?<![a-z])(?:
        (?P<prefix>[kmgt]?)(?:(?P<watt>watts?|w(?:p|peak|t)?|va)(?:\^?(?P<square>2)(?=h))?(?P<hour>h)?|j)
      | (?P<time>{_TIME})
      | (?P<degree>{_DEGREE})
    )(?:\^?(?P<exponent>-?[12]))?(?![a-z\d])""",
    re.I | re.X,
)
# Words that say which quantity is meant, and never how it is measured.
_REMARK = re.compile(
    r"""(?<![a-z\d])(?:max|maximum|maximal|minimum|minimal|peak|rated|nominal|nameplate|installed|usable|net
    |gross|netto|brutto|total|mean|average|avg|initial|final|target|needed|required|optional|default|limit
    |upper|lower|up|down|ac|dc|el|elec|electric|electrical|th|thermal|charge|charging|discharge|discharging
    |input|output|import|export|grid|battery|room|indoor|outdoor|forecast|measured|estimated?|est|approx
    |new|fixed|variable|marginal|energy|power|temperature|elektrisch|thermisch
    |fuel|cost|price|incl|excl|vat|tax|(?:[13]|single|three)[- ]?ph(?:ase)?|(?:19|20)\d\d
    |pmin|pmax|must[- ]run|technical|stable|stored|need|requested|ambient|air|degradation|o&m
    |at|arrival|departure|and|or|in)(?![a-z\d])\.?""",
    re.I | re.X,
)
_MULTIPLE = r"thousand|million|['’]000"
_PERIODIC = r"daily|weekly|monthly|yearly|annual|p\.a\."
_TIMES_LONG_TIME = r"[-·⋅*.]? ?(?:yr?|year|month|mo|week|day)s?\b|[-·⋅*]a\b"  # as in EUR/kW-yr
_SCALE = re.compile(rf"[\d%]|{_PER}|percent|{_MULTIPLE}|{_PERIODIC}", re.I)
_SCALE_AFTER = re.compile(
    rf"^ *(?:{_PER} *\w|\^|[x\u00d7*·] ?\d|m[23]|{_TIMES_LONG_TIME})"
    rf"|{_PER} ?\d* ?{_TIME}\b|{_MULTIPLE}|{_PERIODIC}",
    re.I,
)


class Unit(NamedTuple):
    """A unit, without the currency of a price.

    Attributes:
        dimension: its exponents of watts, hours and degrees.
        size: its size in watts and hours.
        watts: the watts in its first symbol for them, such as 1000 for kW/h, or 0 if it has none.
        degree: "°C", "°F" or "K", if it names one of them.
        before: the text before it, which for a price is the currency.
        is_clear: whether the text around it leaves it as it is, as that in "kW per phase" does not.
    """

    dimension: tuple[int, int, int]
    size: Fraction
    watts: int
    degree: str
    before: str
    is_clear: bool


def remove_remarks(text: str) -> str:
    """Return a text in the usual spelling of units, and without words such as ``max`` or ``AC``."""
    text = unicodedata.normalize("NFKC", text).replace("\u2212", "-").replace("\u2044", "/")
    text = re.sub(r"\)(?=\^?-?\d)", "", text.replace("**", "^"))  # (MWh)² is MWh²
    text = re.sub(r"[\s_()]+", " ", text)
    for spelling, usual in _SPELLINGS:
        text = re.sub(spelling, usual, text, flags=re.I)
    return " ".join(_REMARK.sub(" ", respell_units(text)).split())


def may_scale_unit(text: str) -> bool:
    """Return whether a text, such as "x 1000" or "per minute", may change a unit that it stands beside."""
    return bool(_SCALE.search(remove_remarks(text)))


def may_name_duration(text: str) -> bool:
    """Return whether a text, such as "ramp_10" or "MW in a minute", may say how long something takes."""
    return bool(re.search(rf"\d|(?<![a-z])(?:{_TIME}|quarter|half|week)(?![a-z])|{_PERIODIC}", text, re.I))


def parse_unit(text: str, *, is_price: bool = False, follows_name: bool = False) -> Unit | None:
    """Return the first unit in a text that has watts or joules, or else degrees, or else None.

    Args:
        follows_name: whether the text begins with a column's name, whose numbers are no part of the unit.
    """
    text = remove_remarks(text)
    # In a price, c and k belong to the currency.
    factors = [factor for factor in _FACTOR.finditer(text) if not (is_price and factor["degree"])]
    products = _group_factors(factors)
    with_watts = [x for x in products if any(factor["prefix"] is not None for factor in x)]
    with_degrees = [x for x in products if any(factor["degree"] for factor in x)]
    if not (candidates := with_watts or with_degrees):
        return None
    product = candidates[0]
    before = text[: product[0].start()].strip()
    if follows_name and not is_price:
        before = ""
    after = text[product[-1].end() :]
    is_clear = not _SCALE_AFTER.search(after) and (is_price or not may_scale_unit(before))
    is_divisor = is_price and bool(before)  # as in price_eur_mwh
    dimension, size = _multiply(product, is_divisor=is_divisor)
    watts = next((_SIZE_OF_PREFIX[factor["prefix"].lower()] for factor in product if factor["watt"]), 0)
    degree = next((_name_degree(factor["degree"]) for factor in product if factor["degree"]), "")
    return Unit(dimension, size, watts, degree, before, is_clear)


def _group_factors(factors: list[re.Match[str]]) -> list[list[re.Match[str]]]:
    """Return the factors of each product. A space alone does not join "min" or "C" to a unit."""
    products: list[list[re.Match[str]]] = []
    for factor in factors:
        gap = factor.string[products[-1][-1].end() : factor.start()].strip() if products else None
        follows_hour = bool(products) and products[-1][-1]["time"] == "h"
        is_bound = factor["per"] or factor["exponent"] or factor["time"] == "h" or follows_hour
        if gap in ("·", "⋅", "*") or (gap in ("", "-", ".") and is_bound):
            products[-1].append(factor)
        else:
            products.append([factor])
    return products


def _multiply(factors: list[re.Match[str]], *, is_divisor: bool) -> tuple[tuple[int, int, int], Fraction]:
    """Return the dimension and the size of a product. All that follows a division divides."""
    watts = hours = degrees = 0
    size = Fraction(1)
    for factor in factors:
        is_divisor = is_divisor or bool(factor["per"])
        exponent = int(factor["exponent"] or 1)
        if is_divisor:
            exponent = -abs(exponent)
        size /= int(factor["count"] or 1)
        if factor["degree"]:
            degrees += exponent
        elif factor["time"]:
            hours += exponent
            size *= Fraction(seconds_per_unit(factor["time"]) or 1, 3600) ** exponent
        else:
            power = exponent * int(factor["square"] or 1)
            watts += power
            size *= Fraction(_SIZE_OF_PREFIX[factor["prefix"].lower()]) ** power
            if factor["hour"] or not factor["watt"]:
                hours += exponent
            if not factor["watt"]:  # a joule is a watt for a second
                size /= Fraction(3600) ** exponent
    return (watts, hours, degrees), size


def _name_degree(symbol: str) -> str:
    for pattern, name in (("f$|fahrenheit", "°F"), ("k$|kelvin", "K"), ("c$|celsius", "°C")):
        if re.search(pattern, symbol, re.I):
            return name
    return ""
