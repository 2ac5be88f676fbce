"""The symbols of units, and the kinds of tokens into which a heading is cut.

Words that are listed nowhere are names and remarks, so most headings need no entry here.
"""

import functools
import re
import unicodedata
from collections.abc import Mapping, Sequence
from enum import StrEnum
from fractions import Fraction
from typing import NamedTuple

WATTS = {"": 1, "k": 10**3, "M": 10**6, "G": 10**9, "T": 10**12}
# A dimension has the exponents of watts, hours and degrees.
type Dimension = tuple[int, int, int]
POWER, ENERGY, PRICE = (1, 0, 0), (1, 1, 0), (-1, -1, 0)

# In these tables, each key is a pattern for the spellings of one symbol. Case is ignored.
_PREFIXES = {"": "", "k|kilo|к|千": "k", "m|mega|м|兆": "M", "g|giga|г": "G", "t|tera": "T"}
_HOUR = "h|hrs?|hours?|std|stunden?|heures?|horas?|uur|ч|小?时"
_SECONDS = {"s|secs?|seconds?": 1, "mins?|minute[ns]?": 60, "hh": 1800, _HOUR: 3600, "d|days?": 86_400}
_DEGREES = {
    "°?c|cel[sc]ius|centigrade": "°C",
    "°?f|fahrenheit": "°F",
    "°?k|kelvin": "K",
    "°|deg(rees?)?": "°",
}
_MULTIPLES = {"thousands?|tausend|tsd": 1e3, "万": 1e4, "millions?|mio": 1e6, "亿": 1e8, "billions?": 1e9}
_JOULES_PER_BTU = Fraction("1055.05585262")  # by the International Steam Table
_JOULES = {f"{prefix}J": Fraction(size) for prefix, size in WATTS.items()}
_JOULES |= {"Btu": _JOULES_PER_BTU, "kBtu": 10**3 * _JOULES_PER_BTU, "MMBtu": 10**6 * _JOULES_PER_BTU}
_WATT = re.compile(
    rf"""(?P<prefix>{"|".join(_PREFIXES)}) (?P<watt>w|watts?|вт|瓦|(?<=[km])va) (?P<hour>{_HOUR})?
    (?:(?<=..)(?:e|el|elec|th?|p|peak|[ad]c))?  # as in MWe and kWp""",
    re.I | re.X,
)
_CENT = (
    r"(eur?o?|us)?(c|¢|cts?|cents?)(eur)?|p|pence|rp|rappen|[øöo]re|snt|gr|centimes?|c[eé]ntimos?|gbx|paise"
)
_CURRENCY = r"[$€£¥₹]|euros?|eur|usd|gbp|chf|dkk|nok|sek|kr|pln|cad|aud|inr"
_MULTIPLE_CURRENCIES = {f"[kt]({_CURRENCY})": 1e3, f"m({_CURRENCY})": 1e6}
_PER = "p[aeo]r|pro|pr|je"
# These have other meanings too, so they convert nothing. "time" is the Danish hour, and Tag the German day.
_LIKELY_MINUTES = {60: "time", 1440: "tag"}
_PHASES = r"(?:[13]|single|three)[- ]?ph(?:ase)?"


class Kind(StrEnum):
    """What a token means for a unit. Its value is the letter that stands for it in ``Segment.kinds``."""

    WATTS = "A"  # a power or an energy: kW, MWh, GJ
    HOUR = "B"
    TIME = "C"  # another time of a fixed length: min, day
    EXTENT = "D"  # a time or a space that no factor converts: month, annual, m²
    DEGREE = "E"
    CURRENCY = "F"
    SHARE = "G"  # %, pu
    CURRENT = "H"  # amps, Ah
    FOREIGN = "I"  # a power or an energy that is not converted: therms, kvar
    NUMBER = "J"
    MULTIPLE = "K"  # thousand, kEUR
    EXPONENT = "L"  # as in kW² and h⁻¹
    SIZE = "M"  # that of a device, as in "Wallbox 11kW"
    PER = "N"  # a slash, or a word for it
    TIMES = "O"
    ROW = "P"  # a device or a reading. A row is one of each, so to divide by it changes nothing
    PERIOD = "X"  # the time of a row, which may have a name, as a settlement period has
    REMARK = "Q"  # a word that is known to be no unit: max, AC
    WORD = "R"  # any other word
    SHORT_WORD = "S"  # one that is short enough to be an unknown symbol
    HYPHEN = "T"
    POINT = "U"
    CARET = "V"
    COMMA = "W"  # any other punctuation


_WORDS = {
    f"/|{_PER}": Kind.PER,
    r"[*·⋅×x]": Kind.TIMES,
    r"reading|unit|car|ev|vehicle|charger|battery|device|session|stay|way|direction": Kind.ROW,
    r"(period|interval+)[eo]?|(time)?step": Kind.PERIOD,
    r"%|percent(age)?|prozent|pct|pu": Kind.SHARE,
    r"[km]?ah|k?amps?|amp[eè]res?|c-rate": Kind.CURRENT,
    # MBtu may be a thousand or a million, and mW may be meant as MW. The others have several definitions.
    r"mbtu|(k|mm?)?btuh|therms?|[kmg]?cal|[km]varh?|(?-i:[kMG]W[a-z]+|mWh?)": Kind.FOREIGN,
    r"m[23]|yr?|years?|mo|months?|weeks?|daily|weekly|monthly|yearly|annual": Kind.EXTENT,
    # A bracket with only remarks holds no unit. Do not extend this list: a missing word costs a question.
    r"p?max|maximum|maximal|pmin|minim(um|al)|peak|rated|nominal|nameplate|installed|usable|net(to)?|gross"
    r"|brutto|total|mean|average|avg|initial|final|target|need(ed)?|required|requested|optional|default|limit"
    r"|upper|lower|up|down|[ad]c|el(ec)?|electric(al)?|th(ermal)?|(dis)?charg(e|ing)|(in|out)(put|door)|grid"
    r"|(im|ex)port|room|forecast|measured|est(imated?)?|approx|new|fixed|variable|marginal|energy|power|fuel"
    r"|temperature|cost|price|(in|ex)cl|vat|tax|must[- ]run|technical|stable|stored|ambient|air|degradation"
    rf"|o&m|elektrisch|thermisch|hourly|{_PHASES}|arrival|departure|at|in|and|or": Kind.REMARK,
    r"-": Kind.HYPHEN,
    r"\.": Kind.POINT,
    r"\^": Kind.CARET,
}
# Each pattern is replaced with its usual spelling, in this order.
_SPELLINGS = (
    (r"\u2212", "-"),
    (r"\u2044", "/"),
    (r"\*\*", "^"),
    (r"(?i)_w$", " (W)"),
    (r"_(?=(?:el|th)/)", ""),
    (r"_|\bw/o?(?= )|\+ ?/ ?-", " "),
    (r"(?i)\b([km]wh?) therm\b", r"\1"),  # thermal watts
    (r"(?i)\b(kilo|mega|giga|(?-i:[kKM]))[- ](?=watt|(?-i:Wh?\b))", r"\1"),
    (
        r"(?i)(?:[°˚]|\bo(?=(?-i:[CF]))|\bdeg(?:rees?)?\.?|\bgrad) ?([cfk])(?:elsius|ahrenheit|elvin)?\b",
        r"°\1",
    ),
    (r"(?i)\bp\.u\b\.?", "pu"),
    (r"(?i)\bper-unit\b", "per unit"),
    (r"(?i)(cost|price|preis|tariff)s? (?=[km]wh\b)", r"\1/"),
    (r"(?i)\bper cent\b", "%"),
    (r"(?i)\bp\.a\.", "/year"),
    (r"(?i)\b(?:an?|each|every) (?=second|minute|hour|day|week|month|year|way|direction)", "/"),
    (r"(?i)\btime step", "step"),
    (r"(?i)\bhalf[- ]hour", "hh"),
    (r"(?i)\bquarter[- ]hour\b|\bviertelstunde\b|\b1/4 ?h\b", "15 min"),
    (r"\bGBp\b|\b(?:c|cts? ?)€", "ct"),
    (r"(?:(?<=[(\[])|\bin )[mM]n\b", "million"),  # elsewhere it is Minnesota
    (r"\bm\^?-2\b", "/m2"),
    (r"(?i)\b(pr|c|ct|cents?|rp|kr)\.", r"\1 "),
)
_TOKEN = re.compile(
    rf"""(?P<SIZE>(?<![\w.,\#/'-])\d+(?:[.,]\d+)?(?i:[km]?wh?)\b)
    | (?i:\b(?:m[23](?!\d)|o&m|c-rate|must[- ]run|{_PHASES}\b))  # words with digits or punctuation
    | [kM][$€£]
    | (?<=/)\((?i:[kmgt]j|(?:k|mm)?btu)/h\)  # one divisor, as in EUR/(GJ/h)
    | °?[^\W\d]+
    | (?P<EXPONENT>(?<=[^\W\d]|\))(?:\^|\^?-(?=[12]))?[12](?![\d.,]\d|\d))
    | (?P<NUMBER>['’]?\d+(?:[.,'’^]\d+|[ ]000|e\d)*)
    | [^\s()]""",
    re.X,
)
# A bracket after a slash, as in EUR/(MW h), belongs to the text around it.
_BRACKETS = re.compile(r"(?<!/)[(\[]((?:[^()\[\]]|\([^()]*\))*)[)\]]")


class Symbol(NamedTuple):
    """One factor of a unit, with its usual spelling, and its size in watts and hours."""

    name: str
    dimension: Dimension
    size: Fraction


class Segment(NamedTuple):
    """A bracket of a heading, or the text beside one. ``kinds`` has a letter for each of its ``tokens``."""

    text: str
    tokens: Sequence[str]
    kinds: str
    is_bracket: bool


def compile_kinds(pattern: str) -> re.Pattern[str]:
    """Return a regular expression for ``Segment.kinds``, given one with names such as ``per [hour time]``."""
    return re.compile("".join(re.sub(r"[a-z_]+", lambda name: Kind[name[0].upper()], pattern).split()))


def split_heading(heading: str, *, is_price: bool) -> list[Segment]:
    """Return the brackets of a heading, and the texts before, between and after them."""
    texts = _BRACKETS.split(respell(heading))
    return [read_segment(text, is_price=is_price, is_bracket=bool(k % 2)) for k, text in enumerate(texts)]


def respell(text: str) -> str:
    """Return a text with the usual spellings of what is written as several tokens, such as ``deg C``."""
    text = unicodedata.normalize("NFKC", text)
    for spelling, usual in _SPELLINGS:
        text = re.sub(spelling, usual, text)
    return text


def separate_symbols(text: str) -> str:
    """Return a text in which the units of ``ImportKWh`` and ``Power in W`` are tokens of their own."""
    text = re.sub(r"(?i)(?<=[^\W\d_])(?=[km]wh\b)|(?<=\bkwh)(?=[a-z]{4})|(?<=eur|usd|gbp)(?=per)", " ", text)
    text = re.sub(r"(?<=[a-z])(?=[kKMG]W)|(?<=[kKMG]W)(?=per|[A-Z][a-z]{2})", " ", text)
    text = re.sub(r"(?<=[a-z])(?<![kmg])(?=[A-Z][a-zA-Z]|W$)", " ", text)
    return re.sub(r"(?:^|[:=] ?|\b[ie]n )W$|(?i:(?<![(\[/])\bwatts?\b(?![- ]hour|/))", "(W)", text.strip())


def drop_own_length(text: str, minutes: int) -> str:
    """Return a text without a divisor that names the length of its rows, as in ``kWh/15m`` for 15 minutes."""
    spellings = [rf"(?:PT)?{minutes}[-_ ]?(?:m|min\w*|['’′分])"]
    if minutes in _LIKELY_MINUTES:
        spellings.append(_LIKELY_MINUTES[minutes])
    return re.sub(rf"(?i)(?:/ ?|[ _](?:{_PER})\.?[ _])(?:{'|'.join(spellings)})(?![^\W_]|\^)", "", text)


def read_segment(text: str, *, is_price: bool, is_bracket: bool) -> Segment:
    """Cut a respelt text into tokens. ``is_price`` makes c a cent, and no degree."""
    matches = list(_TOKEN.finditer(text))
    kinds = (Kind[x.lastgroup] if x.lastgroup else _classify(x[0], is_price, is_bracket) for x in matches)
    return Segment(text.strip(), [match[0] for match in matches], "".join(kinds), is_bracket)


@functools.lru_cache(maxsize=4096)
def _classify(word: str, is_price: bool, is_bracket: bool) -> Kind:
    if word in ("J", "j") and not is_bracket:
        return Kind.SHORT_WORD  # as in "Zone J"
    # Nothing is priced by the milliwatt.
    if _read_watts(word) and (is_price or not word.startswith("mW")):
        return Kind.WATTS
    if seconds := seconds_per_unit(word):
        return Kind.HOUR if seconds == 3600 else Kind.TIME
    if re.fullmatch(_CURRENCY, word, re.I) or (is_price and is_cent(word)):
        return Kind.CURRENCY
    if _look_up(_DEGREES, word) and (not is_price or len(word) > 1):
        return Kind.DEGREE
    if _look_up(_MULTIPLES, word) or (is_price and _look_up(_MULTIPLE_CURRENCIES, word)):
        return Kind.MULTIPLE
    if kind := _look_up(_WORDS, word):
        return kind
    if not word.isalpha():
        return Kind.COMMA
    is_latin = word[0] < "\u0250"  # in other scripts, the length of a word says nothing
    return Kind.WORD if is_latin and len(word) > 3 else Kind.SHORT_WORD


@functools.lru_cache(maxsize=4096)
def read_symbol(token: str) -> Symbol:
    """Return the meaning of a token of the kind ``WATTS``, ``HOUR``, ``TIME`` or ``DEGREE``."""
    if seconds := seconds_per_unit(token):
        return Symbol("h" if seconds == 3600 else token, (0, 1, 0), Fraction(seconds, 3600))
    return _read_watts(token) or Symbol(_look_up(_DEGREES, token) or "", (0, 0, 1), Fraction(1))


def _read_watts(token: str) -> Symbol | None:
    if token.endswith("/h)") and (energy := _read_watts(token[1:-3])):
        return Symbol(f"({energy.name}/h)", POWER, energy.size)
    if name := next((name for name in _JOULES if re.fullmatch(f"{name}(?:(?<=u)s)?", token, re.I)), ""):
        return Symbol(name, ENERGY, _JOULES[name] / 3600)
    if not (match := _WATT.fullmatch(token)):
        return None
    prefix = _look_up(_PREFIXES, match["prefix"]) or ""
    name = prefix + ("VA" if match["watt"].lower() == "va" else "W")
    size = Fraction(WATTS[prefix])
    return Symbol(f"{name}h", ENERGY, size) if match["hour"] else Symbol(name, POWER, size)


def read_multiple(token: str) -> Fraction | None:
    """Return the factor in ``thousand``, ``kEUR`` or ``'000``, or in a power of ten other than 1."""
    if factor := _look_up(_MULTIPLES | _MULTIPLE_CURRENCIES, token):
        return Fraction(factor)
    if re.fullmatch(r"['’]?000|10+|1(?:[ ,.'’]000)+", token):
        return Fraction(10) ** token.count("0")
    if re.fullmatch(r"0[.,]0*1|10\^\d|1e\d", token):
        return Fraction(token.replace(",", ".").replace("10^", "1e"))
    return None


def is_cent(token: str) -> bool:
    """Return whether a token names the hundredth of a currency."""
    return bool(re.fullmatch(_CENT, token, re.I))


def seconds_per_unit(unit: str) -> int | None:
    """Return the length of a unit of time such as ``min`` or ``hours``, or None for any other text."""
    return _look_up(_SECONDS, unit)


def _look_up[T](table: Mapping[str, T], word: str) -> T | None:
    return next((value for pattern, value in table.items() if re.fullmatch(pattern, word, re.I)), None)
