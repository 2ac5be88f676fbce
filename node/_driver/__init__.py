"""The driver, which connects an agent's protocol to the network. It paces synchronous and asynchronous steps,
restarts computations, tracks which neighbours are online, and saves state for crash recovery.

A neighbour is suspect after its last will, or after 2 s without a message or heartbeat, and longer in a slow
or large network. It is down after ``recovery.grace`` more. Agents reconnect indefinitely, but the first
connection to an external broker must succeed unless ``recovery.restart`` is set. Every queue drops what
exceeds its limit, which is safe because senders retransmit. A partly written store is read up to the damage,
and a foreign one is refused and left unchanged.
"""
