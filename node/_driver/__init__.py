"""The driver, which connects an agent's protocol to the network. It paces synchronous and asynchronous steps,
restarts computations, tracks which neighbours are online, and saves state for crash recovery.
"""
