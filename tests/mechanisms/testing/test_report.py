"""Test how observations become findings, and which marks a report shows for them."""

import math

import pytest

from vicinal.mechanisms.testing import Finding, Report
from vicinal.mechanisms.testing.report import WorstCase
from vicinal.node.protocol._measuring.evidence import NOT_CHECKED


@pytest.mark.parametrize(
    ("numbers", "reason"), [((2, 5, 3), "5"), ((2, math.nan, 7), "nan"), ((0.5, 1), "")], ids=str
)
def test_the_worst_observation_explains_a_failure(numbers, reason):
    worst = WorstCase()
    for number in numbers:
        worst.see(number, str(number))
    finding = worst.finding("small", 1.0)
    assert (finding.reason, finding.broken) == (reason, bool(reason))


def test_violations_are_counted_and_the_first_is_described():
    worst = WorstCase()
    worst.count("first")
    worst.count("second")
    assert worst.finding("none", 0) == Finding("none", 2, 0, "first")


def test_a_report_marks_and_counts_its_findings():
    outcomes = [(1.0, ""), (2.0, ""), (None, "unclaimed"), (0.0, NOT_CHECKED), (2.0, NOT_CHECKED)]
    findings = (
        Finding(f"law: {k}", n, 1.0, why, _has_gap=why == NOT_CHECKED) for k, (n, why) in enumerate(outcomes)
    )
    report = Report("toy", tuple(findings))
    head, *lines = str(report).splitlines()
    assert "2 of 4" in head
    assert [line.split()[0] for line in lines] == ["holds", "BROKEN", "--", "--", "BROKEN"]
    assert report["check: 1"] is report["law: 1"] is report.findings[1]


@pytest.mark.parametrize("name", ["within what was heard", "beliefs in convex hull"])
def test_a_check_is_skipped_by_its_name_or_its_label(name):
    assert Report.of("toy", {name: pytest.fail}, ["beliefs in convex hull"]).unchecked == (name,)
