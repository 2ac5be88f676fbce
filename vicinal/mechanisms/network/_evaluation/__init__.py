"""Central evaluation of network runs: optimum, checks and incentives. Agents do not use this package."""
