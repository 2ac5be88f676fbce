"""Test spelling suggestions for unknown names."""

import pytest

from vicinal.interface.suggestions import closest_name, did_you_mean

METRICS = ("convergence", "prices", "allocations", "taxes", "residuals", "messages", "graph")


@pytest.mark.parametrize(
    ("seen", "meant"),
    [
        ("alocation", "allocations"),
        ("Prices", "prices"),
        ("TAX", "taxes"),
        ("conv", "convergence"),  # matched as a unique prefix, not by similarity
        ("grpah", "graph"),
    ],
)
def test_the_nearest_name_is_found(seen: str, meant: str) -> None:
    assert closest_name(seen, METRICS) == meant
    assert did_you_mean(seen, METRICS) == f" (did you mean {meant}?)"


@pytest.mark.parametrize("seen", ["", "welfare", "\n", "x" * 1000])
def test_nothing_is_suggested_where_nothing_is_near(seen: str) -> None:
    assert closest_name(seen, METRICS) is None
    assert did_you_mean(seen, METRICS) == ""


def test_zeros_before_numbers_may_be_left_out_or_put_in() -> None:
    agents = [f"a{k:02d}" for k in range(31)]
    assert closest_name("a0", agents) == "a00"
    assert closest_name("a3", agents) == "a03"
    assert closest_name("a003", agents) == "a03"
    assert closest_name("A30", agents) == "a30"


def test_a_beginning_that_several_names_share_suggests_none() -> None:
    assert closest_name("net", ("network-abilene-18", "network-nsfnet-24")) is None


def test_the_answer_does_not_depend_on_the_order() -> None:
    names = ["n1", "n2", "n3", "N1"]
    assert {closest_name("n", names), closest_name("n", names[::-1]), closest_name("n", set(names))} == {
        closest_name("n", names)
    }
