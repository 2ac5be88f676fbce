"""An async agent in the user's own program, without a runner or a run.

Whatever happens to it here becomes a fault that a default ``explore`` tries, or ends its node with an error.
"""
