"""Read costs whole, with a row for each agent and round. The product reads them in pieces."""

import numpy as np

from vicinal._results.record.measurements.arrow import column_to_numpy, sorted_codes
from vicinal._results.record.measurements.costs import _COLUMNS, Costs, _locate_costs, _open_costs


def list_logged_costs(log):
    """Return a row (round, messages, bytes) for each round of a ``SendLog``."""
    return np.concatenate(list(log.split_costs()))


def read_costs(directory):
    """Read a run directory's ``costs.parquet``. Return None if the run has no such file.

    Raises:
        UserError: if the file is damaged, has another format or is another run's.
    """
    path = _locate_costs(directory)
    if not path.is_file():
        return None
    with _open_costs(path) as file:
        table = file.read(use_threads=False)
    if not table.num_rows:
        return Costs.from_rows({})
    table = table.unify_dictionaries().combine_chunks()
    agents, agent = sorted_codes(table.column("agent").chunk(0))
    return Costs(agents, agent, *(column_to_numpy(table.column(name).chunk(0)) for name in _COLUMNS[1:]))
