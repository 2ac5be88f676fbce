"""A notice has the same case when it is given, passed on, and read from a stored text."""

import pickle

import pytest

import vicinal
from vicinal._base.notice import case_of, reword, with_name
from vicinal._results.judge.verdict_summary import VerdictSummary
from vicinal._results.record.run_files.stored_notices import read_stored_notice
from vicinal.node.protocol._measuring.evidence import describe_gap


def be_silent(config):
    yield vicinal.Say()


@pytest.mark.parametrize(
    ("notice", "case"),
    [
        (describe_gap("no fault struck"), "gap"),
        ("x", None),
    ],
)
def test_a_case_survives_rewording_pickling_and_storing(notice, case):
    assert case_of(pickle.loads(pickle.dumps(with_name("slow", reword(notice, "other words"))))) == case
    assert read_stored_notice(str(notice)).case == case


@pytest.mark.parametrize(("lacks_only_results", "case"), [(False, "gap"), (True, None)])
def test_a_stored_verdict_is_no_gap_if_only_results_are_missing(lacks_only_results, case):
    verdict = VerdictSummary("partial", "efficiency", lacks_only_results)
    assert read_stored_notice(str(verdict), "not-checked").case == case
