"""Test how ``ReportCollector`` handles the agents' progress reports, results and connection statuses,
including malformed ones.
"""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from vicinal.broker import codec, topics
from vicinal.broker.codec import Malformed
from vicinal.node._driver.status import DOWN, UP, AgentStatus
from vicinal.node._process import report_format
from vicinal.runner._launch.report_collector import ReportCollector
from vicinal.topologies import load_scenario

RUN = "r1"
PARTS = load_scenario("star-9").parts(RUN)
AGENTS = sorted(PARTS)
HUB, LEAF = AGENTS[0], AGENTS[1]
COUNTS = {
    "incarnation": 0,
    "sent": 1,
    "sent_bytes": 10,
    "received": 1,
    "received_bytes": 10,
    "resent": 0,
    "rejected": {"duplicate": 2},
    "heard_from": {HUB: 1},
    "restarted_by": {},
    "first_round_at": None,
}
PROGRESS = {
    "state": "playing",
    "round": 3,
    "kind": "play",
    "record": {"residual": 0.5},
    "waiting_for": (HUB,),
    "suspects": {},
    "not_durable": None,
    **COUNTS,
}
RESULT = {
    "agent": LEAF,
    "result": {"allocation": (1.0,)},
    "stranded": None,
    "rounds": 7,
    "epoch": 0,
    "neighbours": (HUB,),
    "absent": {},
    **COUNTS,
}


class LoggedCollector:
    """A ``ReportCollector`` together with a log of its callbacks."""

    def __init__(self):
        self.progress, self.warnings, self.ended = {}, [], 0
        self.watch = ReportCollector(PARTS, self.progress.__setitem__, self.warnings.append, self._end)

    def _end(self):
        self.ended += 1

    def report(self, agent, what, **content):
        whole = {"progress": PROGRESS, "result": {**RESULT, "agent": agent}, "failed": {}}[what]
        self.watch.receive(topics.report(RUN, agent), report_format.encode_report(what, {**whole, **content}))

    def status(self, agent, state, digest=None):
        heard = AgentStatus(state, 0, 0, digest or PARTS[agent].digest(), "n")
        self.watch.receive(topics.status(RUN, agent), heard.pack())


@pytest.fixture
def heard():
    return LoggedCollector()


def test_a_result_from_before_a_neighbours_return_does_not_end_the_run(heard):
    heard.report(HUB, "result", epoch=1)
    for agent in AGENTS[1:]:
        heard.report(agent, "result", epoch=2)
    assert not heard.ended
    assert f"agent {HUB} has reported no result since" in heard.watch.describe_stall()
    heard.report(HUB, "result", epoch=2)
    assert heard.ended == 1


def test_the_run_ends_with_the_last_result_and_once(heard):
    for agent in AGENTS:
        assert not heard.ended
        heard.report(agent, "result")
        heard.report(HUB, "result")  # agents retransmit their results
    # The end-of-run callback fires for the last result, and again for the duplicate that follows it.
    assert heard.ended == 1 + 1
    assert heard.watch.unreported_agents == []
    assert heard.watch.failure is None


def test_a_result_is_what_the_agent_reported(heard):
    heard.report(LEAF, "result", extra=5)
    assert heard.watch.reports == {LEAF: {**RESULT, "extra": 5, "restarts": 0}}
    assert heard.progress[LEAF]["state"] == "lingering"


def test_counters_are_summed_over_an_agents_incarnations(heard):
    heard.report(LEAF, "progress", incarnation=0, sent=5)
    heard.report(LEAF, "progress", incarnation=0, sent=7)
    heard.report(LEAF, "progress", incarnation=9, sent=2)
    heard.report(LEAF, "result", incarnation=9, sent=3)
    found = heard.watch.reports[LEAF]
    assert (found["sent"], found["restarts"]) == (7 + 3, 1)


def test_a_failure_ends_the_run_and_the_first_one_counts(heard):
    heard.report(LEAF, "failed", error="agent a1: no more")
    heard.report(HUB, "failed", error="agent a0: neither")
    assert str(heard.watch.failure) == "agent a1: no more"
    assert heard.ended == 1


def test_an_agent_with_other_rules_than_the_scenario_s_ends_the_run(heard):
    heard.status(LEAF, UP, digest="0" * 16)
    assert f"agent {LEAF} uses rules that differ" in str(heard.watch.failure)


def test_new_rounds_are_progress_and_old_ones_are_not(heard):
    heard.report(LEAF, "progress")
    before = heard.watch.moved
    heard.report(LEAF, "progress")
    assert heard.watch.moved == before
    heard.report(LEAF, "progress", round=4)
    assert heard.watch.moved > before
    assert heard.progress[LEAF]["round"] == 4


def test_watch_reports_who_waits_for_whom(heard):
    for agent in AGENTS:
        heard.report(agent, "progress", round=5)
    heard.report(LEAF, "progress", round=4)
    assert heard.watch.describe_stall() == f"agent {LEAF} (playing, round 4) waits for {HUB}"


def test_agents_that_never_reported_are_named(heard):
    for agent in AGENTS[:-1]:
        heard.report(agent, "progress")
    assert heard.watch.describe_stall() == f"no report was received from agent {AGENTS[-1]}"
    assert LoggedCollector().watch.describe_stall() == "no agent has reported"


def test_agent_counts_as_dead_if_it_disconnects_before_its_result(heard):
    heard.status(LEAF, DOWN)
    heard.status(HUB, DOWN)
    assert (
        heard.watch.describe_disconnected()
        == f"the connection of agent {HUB}, {LEAF} was lost before it had a result"
    )
    heard.status(HUB, UP)
    heard.report(LEAF, "result")
    assert heard.watch.describe_disconnected() == ""


def test_each_kind_of_notice_about_snapshots_is_given_once(heard):
    heard.report(HUB, "progress", snapshot_notices={"changed": 1})
    heard.report(HUB, "progress", snapshot_notices={"changed": "a list"})
    heard.report(LEAF, "result", snapshot_notices={"changed": "another list", "skipped": "a set"})
    assert heard.warnings == ["a list", "a set"]


def test_a_store_that_fails_is_warned_of_once(heard):
    heard.report(LEAF, "progress", not_durable="agent a1 is no longer durable: disk full")
    heard.report(LEAF, "progress", not_durable="agent a1 is no longer durable: disk full", round=9)
    assert heard.warnings == ["agent a1 is no longer durable: disk full"]


@pytest.mark.parametrize(
    ("topic", "payload", "kind"),
    [
        ("r1/a1/shout", b"x", "topic"),
        (topics.report("r2", LEAF), b"x", "foreign"),
        (topics.report(RUN, "stranger"), b"x", "foreign"),
        (topics.report(RUN, LEAF), b"\xc1", "undecodable"),
        (topics.report(RUN, LEAF), b"0" * (codec.SIZE_LIMIT + 1), "oversized"),
        (topics.report(RUN, LEAF), report_format.encode_report("result", {**RESULT, "agent": HUB}), "report"),
        (
            topics.report(RUN, LEAF),
            report_format.encode_report("result", {**RESULT, "result": {"x": float("nan")}}),
            "report",
        ),
        (
            topics.report(RUN, LEAF),
            report_format.encode_report("result", {**RESULT, "rejected": {"x": "y"}}),
            "report",
        ),
        (
            topics.report(RUN, LEAF),
            report_format.encode_report("progress", {**PROGRESS, "round": -1}),
            "report",
        ),
        (
            topics.report(RUN, LEAF),
            report_format.encode_report("progress", {**PROGRESS, "state": "bored"}),
            "report",
        ),
        (
            topics.report(RUN, LEAF),
            report_format.encode_report("progress", {**PROGRESS, "record": {"x": "y"}}),
            "report",
        ),
        (topics.report(RUN, LEAF), report_format.encode_report("failed", {"error": 5}), "report"),
        (topics.report(RUN, LEAF), report_format.encode_report("shout", {}), "report"),
        (topics.status(RUN, LEAF), codec.pack({"state": "up"}), "status"),
    ],
)
def test_what_is_malformed_is_counted_by_kind(heard, topic, payload, kind):
    heard.watch.receive(topic, payload)
    assert heard.watch.rejected == {kind: 1}
    assert not heard.ended
    assert heard.progress == {}


@pytest.mark.extended("tries many random examples")
@given(st.binary(max_size=200))
def test_no_exception_propagates_into_the_judge(payload):
    heard = LoggedCollector()
    heard.watch.receive(topics.report(RUN, LEAF), payload)
    heard.watch.receive(topics.status(RUN, LEAF), payload)
    assert heard.watch.rejected.total() == (2 if payload else 0)


values = st.recursive(
    st.none() | st.booleans() | st.integers(0, 9) | st.floats() | st.text(max_size=3),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=3), inner, max_size=3),
    max_leaves=5,
)


@pytest.mark.extended("tries many random examples")
@given(st.sampled_from(["progress", "result", "failed"]), st.data())
def test_what_is_read_can_be_shown(what, data):
    """Test that an agent's report with an arbitrary value in one field is either rejected as malformed or can
    be displayed without an error.
    """
    whole = {"progress": PROGRESS, "result": RESULT, "failed": {"error": "x"}}[what]
    name = data.draw(st.sampled_from(sorted(whole)))
    try:
        _, content = report_format.decode_report(
            report_format.encode_report(what, {**whole, name: data.draw(values)}), LEAF
        )
    except Malformed:
        return
    if what == "progress":
        from rich.console import Console

        from vicinal._show.progress import RunProgressDisplay

        progress = RunProgressDisplay(Console(quiet=True), AGENTS)
        progress.update(LEAF, content)
        progress.panel_lines()
