"""Explain an exception of the user's code: its traceback, its text and advice on it."""
