"""Make the runs and the sweep. The stores are those of `remember`, with POWER_CUT set."""

import pandas as pd
from known_types import build_values, count_rounds, echo, has_operations, mean, operate

import vicinal

pair = [(10, 2)]
values = dict.fromkeys((10, 2), build_values())
vicinal.run(pair, echo, private=values, lockstep=True, out="../runs/known-types", plot=False)
frames = dict.fromkeys((10, 2), pd.DataFrame({"load": [1.5, 2.5]}, index=["day", "night"]))
vicinal.run(pair, echo, private=frames, lockstep=True, out="../runs/frames", plot=False)
history = {"mechanism.history": True}
vicinal.run(pair, operate, eventually=[has_operations], overrides=history, out="../runs/history", plot=False)
vicinal.run(
    [(0, 1), (1, 2)],
    count_rounds,
    private={0: 1, 1: 3, 2: 20},
    rules={"answer": 2},
    expected=mean,
    faults={"event": [{"kind": "leave", "at": 0.02, "agents": [2]}]},
    overrides={"stopping.max_rounds": 5},  # for a notice
    virtual=True,
    out="../runs/departed",
    plot=False,
)
vicinal.sweep(pair, count_rounds, grid={"rules.answer": [2, 3]}, lockstep=True, out="../sweep")
