"""The default of ``stopping.tolerance``, which scenarios, agents and judges share."""

DEFAULT_TOLERANCE = 1e-6
