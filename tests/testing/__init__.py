"""Tests of the conformance kit on correct implementations and on mutants with one defect each."""
