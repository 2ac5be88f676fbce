"""Derive false inputs from an agent's true one, to search for a profitable lie."""
