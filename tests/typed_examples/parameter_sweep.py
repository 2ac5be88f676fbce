"""A sweep over a parameter of a protocol."""

import vicinal

from .protocol_function import INPUTS, PATH, average


def main() -> None:
    grid = {"mechanism.rules.step": [0.3, 0.4]}
    table = vicinal.sweep(
        PATH,
        average,
        grid,
        private=INPUTS,
        rules={"step": 0.4},
        expected=3,
        lockstep=True,
        library="pyarrow",
    )
    assert table["mechanism.rules.step"].to_pylist() == [0.3, 0.4]


def mistakes() -> None:
    vicinal.sweep("star-9", seed=3)  # type: ignore[call-arg]
    vicinal.sweep("star-9", grid={"topology.agents": 9})  # type: ignore[dict-item]
    vicinal.sweep(PATH, average, lockstep="yes")  # type: ignore[arg-type]
