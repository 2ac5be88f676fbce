"""Run a protocol function inside an async agent, through nothing but the agent's ``node``.

Time is divided into intervals, and a call waits for the next one of its quantity. So no agent takes part in
one twice, even if it restarts with another input, and all messages of an interval belong to one computation.
Each round gets exactly its messages, or the call runs out of time. No fault can therefore change a result.

A call never moves on to a later interval, because it would then mix inputs of different times.
"""
