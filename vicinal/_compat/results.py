"""Three classes that results had before there was one: what they are good for is to ask what was played."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

from vicinal.runner.judge.result import Result

__all__ = ["ConsensusResult", "NetworkResult", "RunResult"]


class _Kind(type):
    """Results of certain mechanisms are instances."""

    mechanisms: tuple[str, ...]
    usual: dict[str, Any]  # numbers that could be left out

    def __instancecheck__(cls, one: Any) -> bool:
        return isinstance(one, Result) and one.mechanism in cls.mechanisms

    def __call__(cls, **said: Any) -> Result:
        usual = {"mechanism": cls.mechanisms[0], "play_rounds": 0, **cls.usual}
        return Result.made(**{**usual, **said})


if TYPE_CHECKING:
    RunResult = ConsensusResult = NetworkResult = Result
else:

    class RunResult(metaclass=_Kind):
        """Of mechanisms over private and public goods."""

        mechanisms: ClassVar = ("private-goods", "public-goods", "summary")
        usual: ClassVar = {"spectral_radius": None}

    class ConsensusResult(metaclass=_Kind):
        """Of consensus."""

        mechanisms: ClassVar = ("consensus",)
        usual: ClassVar = {"rounds_to_tolerance": None, "expected_in": [], "inputs_in": []}

    class NetworkResult(metaclass=_Kind):
        """Of mechanisms on networks."""

        mechanisms: ClassVar = ("unicast", "multicast", "linear")
        usual: ClassVar = {"temptation": None, "loss": None}


# What results could be asked before they had laws -> the law that says it.
ASKED = {
    "balanced": "taxes",
    "steady": "best-deviation",
    "rational": "individual-rationality",
    "gap_holds": "proved gap",
}


def asked(result: Result, name: str) -> Any:
    """An attribute that results had once; raises KeyError if they had none of this name."""
    if name == "targets":
        return dict(result.quantities[0].targets)
    return all(law.verdict != "fail" for law in result.checks if law.name == ASKED[name])
