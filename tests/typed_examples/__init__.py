"""Annotated programs of users. ``make types`` checks them, and tests/structure/test_types.py runs them.

Each planted mistake has a comment that ignores its error. mypy fails if that error does not occur.
"""
