"""Make the runs and the sweep. The stores are those of `remember` and `tally`, with POWER_CUT set."""

from lossy import list_arrivals
from more_types import build_values, echo, has_operations, operate

import vicinal

pair = [(10, 2)]
values = dict.fromkeys((10, 2), build_values())
vicinal.run(pair, echo, private=values, lockstep=True, out="../runs/more-types", plot=False)
history = {"mechanism.history": True}
vicinal.run(pair, operate, eventually=[has_operations], overrides=history, out="../runs/operations", plot=False)
vicinal.run(pair, list_arrivals, links={"loss": 0.3}, lockstep=True, out="../runs/lossy", plot=False)
vicinal.sweep(pair, list_arrivals, grid={"links.loss": [0.1, 0.5]}, lockstep=True, out="../sweep")
