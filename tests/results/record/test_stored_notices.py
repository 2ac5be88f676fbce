"""A notice has the same case when it is given, passed on, and read again, whatever its words."""

import json
import pickle
from dataclasses import replace

import pytest

import vicinal
from vicinal._base.notice import Notice, case_of, reword, with_name
from vicinal._results.judge.verdict_summary import VerdictSummary, summarise_stored_verdict, summarise_verdict
from vicinal._results.record.run_files.earlier_words import recognise_verdict_case
from vicinal._results.record.run_files.stored_notices import read_stored_notices
from vicinal.node.protocol._measuring.evidence import describe_gap


@pytest.mark.parametrize(("notice", "case"), [(describe_gap("no fault struck"), "gap"), ("x", None)])
def test_a_case_survives_rewording_and_pickling(notice, case):
    assert case_of(pickle.loads(pickle.dumps(with_name("slow", reword(notice, "other words"))))) == case


@pytest.mark.parametrize(
    ("notice", "state"),
    [(Notice(None, "other words", "gap"), "partial"), ("not checked: words of the user", "kept")],
)
def test_a_stored_run_has_the_verdict_of_its_cases_and_not_of_its_words(notice, state):
    result = vicinal.run([(0, 1)], "consensus", private={0: 1, 1: 5}, lockstep=True, out=False)
    result = replace(result, notices=[notice])
    stored = json.loads(json.dumps(result.as_dict()))
    assert (summarise_verdict(result).state, summarise_stored_verdict(stored).state) == (state, state)


def test_the_notices_of_an_earlier_version_get_their_cases_from_its_words():
    cases = {
        "not checked: no fault struck": "gap",
        "the recorder failed: no space": "failed-record",
        "the record is incomplete: the last batch of a did not arrive": "lost-rows",
        "the graph is not connected": None,
    }
    assert {text: case_of(text) for text in read_stored_notices({"notices": list(cases)})} == cases


@pytest.mark.parametrize(("lacks_only_results", "case"), [(False, "gap"), (True, None)])
def test_a_verdict_is_no_gap_if_only_results_are_missing(lacks_only_results, case):
    verdict = VerdictSummary("partial", "efficiency", lacks_only_results)
    assert verdict.has_gap == (case == "gap")
    assert recognise_verdict_case(str(verdict)) == case
