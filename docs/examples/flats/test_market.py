"""Check the market with the conformance kit."""

from market import Market

from vicinal.mechanisms.testing import Contraction, Shares, check_mechanism, samples

FLATS = ["attic", "cellar", "first", "ground", "second"]
HEARS = {i: tuple(j for j in FLATS if j != i) for i in FLATS}
UTILITIES = samples.quadratics(HEARS, eta=4.0)


def build(in_neighbours, utilities):
    return {i: Market(i, in_neighbours[i], utilities[i], capacity=10.0, delta=10.2) for i in in_neighbours}


def test_the_market_keeps_the_laws():
    claim = Contraction(0.995, weights={i: [1.0, 1.01] for i in HEARS})
    shares = Shares([10.0])
    report = check_mechanism(build, HEARS, UTILITIES, shares, contraction=claim)
    report.raise_if_broken()
