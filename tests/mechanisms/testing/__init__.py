"""Test the conformance checks in ``vicinal.mechanisms.testing`` on correct implementations, and on mutants
that each have one deliberate defect.
"""
