"""Test the parser of units alone: its kinds of tokens, each of its patterns, and whole headings."""

from fractions import Fraction

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from vicinal.topologies._tables import heading_units
from vicinal.topologies._tables.heading_units import find_unit, parse_unit
from vicinal.topologies._tables.unit_tokens import (
    ENERGY,
    POWER,
    PRICE,
    Kind,
    compile_kinds,
    read_segment,
    respell,
    separate_symbols,
)

TOKENS = {
    Kind.WATTS: "kW MWh gigawatts kWp GJ MMBtu кВт",
    Kind.HOUR: "h hours Std",
    Kind.TIME: "s min days",
    Kind.EXTENT: "month annual m²",
    Kind.DEGREE: "°C K degF",
    Kind.CURRENCY: "€ USD",
    Kind.SHARE: "% pct p.u.",
    Kind.CURRENT: "amps Ah",
    Kind.FOREIGN: "therms kvar mW MBtu",
    Kind.NUMBER: "15 0.25 '000 10^3",
    Kind.MULTIPLE: "thousand Mio",
    Kind.SIZE: "11kW",
    Kind.PER: "/ per pro",
    Kind.TIMES: "x * ·",
    Kind.ROW: "reading car unit",
    Kind.PERIOD: "period Intervall timestep",
    Kind.REMARK: "max AC 3-phase",
    Kind.WORD: "Duluth Maud",
    Kind.SHORT_WORD: "MN HP 负荷",
    Kind.HYPHEN: "-",
    Kind.POINT: ".",
    Kind.CARET: "^",
    Kind.COMMA: ", ;",
}
# The name of a pattern -> texts that it matches whole, and texts that it does not.
PATTERNS = {
    "UNIT": ("kW; kWh/15 min; MW·h⁻¹; K/kW; kW/car", "kW max; kW per phase; 1000 kW; kW2"),
    "PRICE_UNIT": ("EUR/MWh; ct kWh; EUR/100 kWh; $/(h kW²); per kWh", "EUR; EUR/therm"),
    "ONLY_PER_TIME": ("per day; /15-min", "per year; per day at most"),
    "SHARE_OR_FACTOR_BEFORE": ("% of 60; annual; x", "80 %; max"),
    "FACTOR_BEFORE": ("x 1000; x", "1000"),
    "OTHER_NUMERATOR": ("therms; %", "cost"),
    "TIED_AFTER": ("/; %; peak per; -yr", "max; monthly"),
    "EXTENT_AFTER": ("daily; , annual", "hourly"),
    "TIED_MULTIPLE": ("thousands", "MN"),
    "PER_TIME": ("per min; /15 min; per year", "per car"),
    "LATER_FACTOR": ("x 3", "3"),
    "BRACKETED_FACTOR": ("x1000; in 1000", "Level 2"),
    "ONLY_REMARKS": ("net, rated; max.", "Duluth"),
    "HARMLESS": ("19 %; per hour; per car; US$", "%; per min"),
    "PER_OTHER_TIME": ("per 15 min", "per hour"),
    "UNKNOWN_UNIT": ("GW; 11kW; lb/; per year", "cost per"),
    "UNKNOWN_BRACKET": ("km; 0-100; h; -", "Normal Tariff"),
}


def read_kinds(text, is_price=False):
    return read_segment(respell(text), is_price=is_price, is_bracket=True).kinds


def read(heading, is_price=False):
    return find_unit(separate_symbols(heading), is_price=is_price)


def test_each_kind_of_token_is_recognised():
    for kind, tokens in TOKENS.items():
        for token in tokens.split():
            assert read_kinds(token) == kind, token
    assert read_kinds("kW²") == Kind.WATTS + Kind.EXPONENT
    assert {*TOKENS, Kind.EXPONENT} == set(Kind.__members__.values())
    assert len(Kind) == len(Kind.__members__)  # no two kinds share a letter


def test_in_a_price_c_is_a_cent_and_no_degree():
    assert read_kinds("c") == Kind.DEGREE
    assert read_kinds("c", is_price=True) == Kind.CURRENCY


def test_a_pattern_can_only_name_kinds():
    assert compile_kinds("per [hour time]").fullmatch(read_kinds("per min"))
    with pytest.raises(KeyError, match="HUOR"):
        compile_kinds("per huor")


@pytest.mark.parametrize("name", PATTERNS)
def test_a_pattern_matches_what_its_name_says(name):
    def matches(text):
        return bool(getattr(heading_units, name).fullmatch(read_kinds(text, name == "PRICE_UNIT")))

    fitting, others = (texts.split("; ") for texts in PATTERNS[name])
    assert list(filter(matches, fitting + others)) == fitting


@pytest.mark.parametrize(
    ("dimension", "size", "headings"),
    [
        (POWER, 1000, "Duluth MN (kW); duluth_mn_kw; Thousand Oaks (kW); Pmax/kW; Load (kW, daily mean)"),
        (POWER, 1000, "Power (Level 2) (kW); kW HP; kW up/down; kWh/h; kJ/s; kW-1; kW per unit; kW (-)"),
        (POWER, 10**9, "Load (gigawatts); Load [GW]"),
        (POWER, Fraction(1000, 24), "Load (kWh/day); kWh a day; Use (kWh) per day; load_kwh_per_day"),
        (POWER, 4000, "kWh/15 min; kWh/0.25h; kWh/0,25h; kWh per quarter hour"),
        (POWER, 1000, "Building X kW; Heat (kW_therm)"),
        (ENERGY, 1000, "kWh per settlement period; kWh/time interval; kWh/Intervall"),
        (ENERGY, 1000, "ImportKWh; Wallbox 11 kW (kWh); Battery (SOC kWh); kWh per reading; Flat 10 kWh"),
        (ENERGY, Fraction(10**9, 3600), "Heat (GJ)"),
        (ENERGY, pytest.approx(293_071.07), "Gas (MMBtu)"),
        (PRICE, Fraction(1, 10**6), "MN Hub ($/MWh); CT Hub ($/MWh); price_eur_mwh; zł/MWh; EUR/mWh"),
        (PRICE, Fraction(1, 10**5), "Rp./kWh; cts €/kWh; ct/kWh, 19% VAT; EUR/100 kWh; p/kWh monthly"),
    ],
)
def test_words_beside_a_unit_do_not_change_it(dimension, size, headings):
    for heading in headings.split("; "):
        unit = read(heading, dimension == PRICE)
        assert (unit.doubt, unit.meaning) == ("", (dimension, size)), heading


@pytest.mark.parametrize(
    ("is_price", "multiple", "headings"),
    [
        (False, 1000, "Load (1000 kWh); Load ('000 kWh); Load in thousands (kWh); kWh x 1000; kWh (x1000)"),
        (False, 10**6, "Sales (mn kWh); Load (10^6 kWh)"),
        (False, None, "kW per phase; kWh/kWp; kWh m-2; kWh daily; kW or kWh; kW (%); thousand kWh (x100)"),
        (False, None, "kWh per area unit; kWh per monthly period; 3 x kW"),
        (True, 1000, "kEUR/MWh; thousand EUR/MWh"),
        (True, Fraction(1, 100), "Price (cents) per kWh; cents USD/kWh"),
        (True, None, "therms per MWh; EUR/kW-yr"),
    ],
)
def test_what_is_tied_to_a_unit_is_a_doubt(is_price, multiple, headings):
    for heading in headings.split("; "):
        unit = read(heading, is_price)
        assert (bool(unit.doubt), unit.multiple) == (True, multiple), heading


@pytest.mark.parametrize(
    ("heading", "symbol"),
    [
        ("Ramp_Up_percentage", "%"),
        ("soc_init", "%"),
        ("Load (per unit)", "pu"),
        ("power (A)", "A"),
        ("Gas (therms)", "therm"),
        ("ramp (per min)", "/time"),
    ],
)
def test_a_symbol_that_no_factor_converts_is_named(heading, symbol):
    assert read(heading).foreign == symbol


def test_a_name_is_no_unit():
    assert not any(map(read, ["Zone J", "HP capacity", "P_Load", "Thousand Oaks", "Load (total)"]))
    assert read("CostPerUnit", is_price=True) is None


def test_a_stated_unit_may_have_a_factor_but_nothing_else():
    assert parse_unit("2.5 kW").meaning == (POWER, 2500)
    assert parse_unit("euro cent/kWh", is_price=True).meaning == (PRICE, Fraction(1, 10**5))
    assert not any(map(parse_unit, ["0 kW", "-1 kW", "1,5 kW", "N kW", "kW per phase", "kWh/0 min", "mW"]))
    assert not any(parse_unit(text, is_price=True) for text in ["kEUR/MWh", "2020 USD/MWh"])


@settings(max_examples=60)
@given(st.lists(st.sampled_from([*" ".join(TOKENS.values()).split(), *"()[]²_0"]), max_size=7), st.booleans())
def test_any_tokens_give_a_unit_of_positive_size_or_none(tokens, is_price):
    for text in (" ".join(tokens), "".join(tokens)):
        for unit in filter(None, [read(text, is_price), parse_unit(text, is_price=is_price)]):
            assert unit.size > 0
            assert unit.name or unit.doubt
