"""Defaults, limits and notices that ``vicinal sweep`` and ``vicinal.sweep`` share."""

# The whole numbers that a sweep copies from each run's result, with their descriptions.
COUNTS = {
    "rounds": "all rounds, with discovery, agreement and all_settled's waits",
    "play_rounds": "rounds after the set-up; for markets, bids; for APEX, decisions",
    "steps": "networks: steps, each of several rounds",
    "messages": "messages received, empty ones too, no duplicates",
    "bytes": "payload bytes of the messages received; null in lockstep",
    "published": "messages published",
    "retransmissions": "messages published again",
    "restarts": "number of agent restarts",
    "agents": "number of agents",
    "diameter": "diameter of the graph, its widest island, or the spanning tree",
}
# The metrics that a sweep records for each run. One is null if it does not apply to the run.
METRICS = {
    **COUNTS,
    "distance": "the result's allocation_error, error or certificate",
    "price_error": "price error relative to the largest price",
    "welfare": "sum of the utilities, less any cost; see help(result)",
    "welfare_missing": "optimal welfare minus achieved welfare",
    "tax_sum": "sum of taxes or payments",
    "tax_scale": "sum of |tax|",
    "bound": "the contraction bound",
    "regret": "networks: best one-shot deviation found",
    "overshoot": "networks: largest excess over a capacity",
    "virtual_seconds": "duration of the run in virtual time",
    "cpu_seconds": "processor time used",
}
# Those of them that say what a mechanism has brought about. An infeasible run has none.
OUTCOME_METRICS = (
    "distance",
    "price_error",
    "welfare",
    "welfare_missing",
    "tax_sum",
    "tax_scale",
    "bound",
    "regret",
    "overshoot",
)
# Those for which the sweep of a user's function has no column.
MECHANISM_METRICS = ("play_rounds", "steps", *(name for name in OUTCOME_METRICS if name != "distance"))
# The totals of ``costs.parquet``. Unless a sweep asks for them, only a function in rounds has the first.
SENT_METRICS = {
    "sent.messages": "messages that your protocol function sent, also in waits",
    "sent.bytes": "bytes of their bodies",
}
# Counts that only some runs have, each with the metric of which it is a part.
PARTIAL_COUNTS = {"rounds_without_waits": "rounds", "sent.messages": "messages"}
# Only the rows of runs with ``links`` have this count.
LOST_COLUMN = "lost_messages"
# The number by which the errors of a user's function are divided.
SCALE_COLUMN = "error_scale"
# Only the rows of goods have this text, a value of ``mechanism.solver``.
METHOD_COLUMN = "play.method"
# The keys of a grid that say what the agents run.
AGENT_KEY = "agent"
FUNCTION_KEYS = (AGENT_KEY, "mechanism.agent", "mechanism.function")  # only stored tables have the last
GRAPH_KEY = "graph"  # the key of a grid that names graphs, and the parameter that gets one
# The key of a row that lists the notices from loading its drawn graph. It is no column.
GRAPH_NOTICES_KEY = "notices of the graph"
INPUTS_KEY = "digest of the inputs"  # of a row whose graph or inputs are drawn. It is no column.
# Lists the variables that had other values in the process of a row's run, if any. It is no column.
DIFFERENCES_KEY = "variables that differ"
TRUTH_VALUES_KEY = "own metrics that are truth values"  # lists their names in a row. It is no column.
STOP_KEY = "stops the sweep"  # marks a row whose error would recur in every run. Such a row is not stored.
MAX_WHOLE_NUMBER = 2**63 - 1  # the largest that a column of the table holds
# The metrics shown if the user names none.
DEFAULT_METRICS = ("rounds", "messages", "distance")
# The first of these that a mechanism measures leads its summary.
LEADING_METRICS = ("cost", "welfare", "least_utility", "peak", "distance")
ASYNC_AGENT_METRICS = ("messages", "bytes", "virtual_seconds")  # the default for runs without rounds
# The default for a protocol function that has an expected answer, and records its estimates.
CONVERGENCE_METRICS = ("rounds_to_tolerance", "observed_rate", "distance")
# Only sweeps with an expected answer have this column. A user's measures may have the names above.
EXPECTED_COLUMN = "has expected answer"
# The number of recorded agents. Only sweeps in which some count or curve rests on a sample have this column.
SAMPLE_COLUMN = "recorded agents"
# The columns that hold a run's error curve. A list for each axis has the positions of the errors.
CURVE_ERROR = "curve.error"
# The errors at ``curve.seconds`` in asynchronous mode, where the agents' ticks are not simultaneous.
CURVE_ERROR_IN_TIME = "curve.error_in_time"
CURVE_LABEL = "curve.label"
CURVE_TOLERANCE = "curve.tolerance"
CURVE_ENDING = "curve.ending"  # "passed", "not converged" or "failed"
CURVE_COUNTS = ("curve.rounds", "curve.messages", "curve.bytes")
CURVE_MEASUREMENTS = ("curve.seconds", CURVE_ERROR, CURVE_ERROR_IN_TIME)
CURVE_COLUMNS = (*CURVE_COUNTS, *CURVE_MEASUREMENTS, CURVE_LABEL, CURVE_TOLERANCE, CURVE_ENDING)
MANIFEST_FILE = "sweep.json"
CELLS_FILE = "cells.jsonl"
RESULT_FILE = "sweep.parquet"
MAX_JOBS = 256
SEEDS_IRRELEVANT_NOTICE = (
    "the seeds change nothing in this scenario, so they repeat the same run and the intervals are "
    "meaningless; use only one seed, or a random graph or environment"
)
