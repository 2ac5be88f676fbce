"""``vicinal deviate``: measure an agent's gain or loss from deviating from the prescribed strategy."""
