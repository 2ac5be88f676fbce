"""Replacements for the three result classes of the first release. An ``isinstance`` check against one of
them tests which mechanism produced a ``Result``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar

from vicinal.runner._judge.result import Result

__all__ = ["ConsensusResult", "NetworkResult", "RunResult"]


class _Kind(type):
    """A metaclass that makes ``isinstance`` true for any ``Result`` whose mechanism is listed in the
    class's ``mechanisms``.
    """

    mechanisms: tuple[str, ...]
    usual: dict[str, Any]  # defaults for the constructor's optional arguments

    def __instancecheck__(cls, instance: Any) -> bool:
        return isinstance(instance, Result) and instance.mechanism in cls.mechanisms

    def __call__(cls, **fields: Any) -> Result:
        defaults = {"mechanism": cls.mechanisms[0], "play_rounds": 0, **cls.usual}
        return Result.made(**{**defaults, **fields})


if TYPE_CHECKING:
    RunResult = ConsensusResult = NetworkResult = Result
else:

    class RunResult(metaclass=_Kind):
        """The result of a mechanism for private or public goods. ``vicinal.Result`` covers all mechanisms."""

        mechanisms: ClassVar = ("private-goods", "public-goods", "summary")
        usual: ClassVar = {"spectral_radius": None}

    class ConsensusResult(metaclass=_Kind):
        """The result of a consensus run."""

        mechanisms: ClassVar = ("consensus",)
        usual: ClassVar = {"rounds_to_tolerance": None, "expected_in": [], "inputs_in": []}

    class NetworkResult(metaclass=_Kind):
        """The result of a network mechanism."""

        mechanisms: ClassVar = ("unicast", "multicast", "linear")
        usual: ClassVar = {"temptation": None, "loss": None}


# This maps each former boolean attribute of a result to the name of the check that replaces it.
ASKED = {
    "balanced": "taxes",
    "steady": "best-deviation",
    "rational": "individual-rationality",
    "gap_holds": "proved gap",
}


def asked(result: Result, name: str) -> Any:
    """Compute an attribute that results had in the first release. Raise KeyError for an unknown name."""
    if name == "targets":
        return dict(result.quantities[0].targets)
    return all(check.verdict != "fail" for check in result.list_run_checks() if check.name == ASKED[name])
