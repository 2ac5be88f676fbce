"""The gradient tracking in vicinal's processes. It takes a folder with ``answer.npy``, and the rounds."""

import sys
from pathlib import Path

import numpy as np

import vicinal
from benchmarks.real_data.protocols import RING, track
from benchmarks.real_data.regression import AGENTS


def main(folder: str, rounds: str) -> None:
    """Run, record, judge and draw it, and save the first agent's last estimate."""
    answer = np.load(Path(folder, "answer.npy"))
    rules = {"entries": answer.size, "rounds": int(rounds)}
    private = {k: k for k in range(AGENTS)}
    out = Path(folder, "run")
    result = vicinal.run(RING, track, private=private, rules=rules, expected=answer, plot=True, out=out)
    assert result.rounds_to_tolerance, result
    assert any(out.glob("*.png")), result.notices
    np.save(Path(folder, "0.npy"), [result.values[0]])


if __name__ == "__main__":
    main(*sys.argv[1:])
