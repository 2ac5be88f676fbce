"""A second-price auction between two neighbours."""

from collections.abc import Iterator, Mapping, Sequence

import vicinal
from vicinal.mechanisms import (
    Allocation,
    Check,
    Claims,
    DirectMechanism,
    Protocol,
    Result,
    Routes,
    Say,
    measured,
)


class SecondPrice(DirectMechanism[float]):
    claims = Claims("individual-rationality")

    def protocol(self, agent: str, bid: float, routes: Routes) -> Protocol:
        heard = yield Say(bid)
        ((rival, rival_bid),) = heard.messages.items()
        if (bid, agent) > (rival_bid, rival):
            return Allocation([1.0], payment=rival_bid)
        return Allocation([0.0])

    def utility(self, private: float, allocation: Sequence[float]) -> float:
        return private * allocation[0]

    def optimum(self, private: Mapping[str, float]) -> dict[str, list[float]]:
        return {agent: [float(value == max(private.values()))] for agent, value in private.items()}

    def checks(self, found: Result) -> Iterator[Check]:
        loss = found.optimal_welfare - found.welfare
        yield measured("welfare-loss", loss, 0.0, "the highest value wins", value=f"{loss:.3g}")


def main() -> None:
    values = {"ann": 6.0, "ben": 4.0}
    assert vicinal.run([("ann", "ben")], SecondPrice, private=values, lockstep=True, plot=False).passed


class Mistaken(SecondPrice):
    def outside_utility(self, private: str) -> float:  # type: ignore[override]
        return len(private)


def mistakes() -> None:
    Allocation([1.0], paymnet=4.0)  # type: ignore[call-arg]
    measured("loss", 0.0, 1.0, "", vaule="0")  # type: ignore[call-arg]
    vicinal.find_equilibria("star-9", mechansim=SecondPrice)  # type: ignore[call-arg]
    vicinal.search_false_inputs("star-9", seed="one")  # type: ignore[arg-type]
