"""Tests of deriving connected components from the agents' reports and detecting contradictions."""

import pytest

from vicinal import run
from vicinal._results.judge.components import (
    components_from_reports,
    describe_report_conflict,
    describe_whole_network,
    valid_reports,
)
from vicinal.errors import RunFailed

RING = [("a", "b"), ("b", "c"), ("c", "d"), ("d", "a")]


def report(neighbours, epoch=0, agents=4, absent=(), rounds=9, stranded=None):
    result = None if stranded else {"agents": agents, "diameter": 2}
    return {
        "neighbours": tuple(neighbours),
        "absent": dict.fromkeys(absent, "why"),
        "epoch": epoch,
        "rounds": rounds,
        "result": result,
        "stranded": stranded,
    }


WHOLE = {"a": report("bd"), "b": report("ac"), "c": report("bd"), "d": report("ac")}
HALVES = {
    "a": report("b", 1, 2, absent="d"),
    "b": report("a", 1, 2, absent="c"),
    "c": report("d", 3, 2, absent="b", rounds=7),
    "d": report("c", 3, 2, absent="a", rounds=7),
}


def test_agents_that_see_each_other_as_present_form_one_component():
    (part,) = components_from_reports(WHOLE, RING)
    assert (part.agents, part.unheard, part.epoch, part.diameter, part.rounds) == (tuple("abcd"), (), 0, 2, 9)


def test_components_are_separated_with_their_epochs_and_rounds():
    parts = components_from_reports(HALVES, RING)
    assert [(p.agents, p.epoch, p.rounds) for p in parts] == [(("a", "b"), 1, 9), (("c", "d"), 3, 7)]


@pytest.mark.parametrize(
    ("changed", "said"),
    [
        ({"a": report("b", absent="d")}, "d counts a present, a does not count d"),
        ({"a": report("bd", 1)}, "agent a ended in epoch 1, b in 0"),
    ],
)
def test_contradictory_final_reports_give_no_result(changed, said):
    reports = {**WHOLE, **changed}
    assert said in describe_report_conflict(reports)
    with pytest.raises(RunFailed, match="contradict"):
        components_from_reports(reports, RING)


def test_two_that_ended_with_the_same_lost_agent_in_different_epochs_contradict_each_other():
    assert "with c" in describe_report_conflict({"b": report("c", 1), "d": report("c", 2)})


def test_agent_lost_before_reporting_its_result_counts_as_a_participant():
    reports = {i: WHOLE[i] for i in "abc"}
    (part,) = components_from_reports(reports, RING)
    assert (part.size, part.reported, part.unheard) == (4, ("a", "b", "c"), ("d",))


def test_two_lost_neighbours_count_as_participants_if_the_agent_count_agrees():
    reports = {"a": report("bd"), "b": report("a", absent=())}
    (part,) = components_from_reports(reports, [("a", "b"), ("a", "d"), ("d", "c")])
    assert part.unheard == ("c", "d")


def test_agent_count_that_differs_from_the_component_size_is_refused():
    with pytest.raises(RunFailed, match=r"counted 5 members, but there are 4"):
        components_from_reports(
            {i: {**r, "result": {"agents": 5, "diameter": 2}} for i, r in WHOLE.items()}, RING
        )


def test_departed_agents_result_is_dropped_when_the_others_restart_without_it():
    anew = {i: report(set("abc") - {i}, 1, 3, absent="d") for i in "abc"}
    assert set(valid_reports({**anew, "d": WHOLE["d"]}, {"d": 1.0})) == set("abc")
    assert set(valid_reports(WHOLE, {"d": 1.0})) == set("abcd")


def test_too_small_component_has_no_result_and_is_not_inconsistent():
    few = "agent d: 1 left"
    parts = components_from_reports(
        {**HALVES, "c": report("", 2, absent="bd", stranded=few)}
        | {"d": report("", 4, absent="ac", stranded=few)},
        RING,
    )
    assert [(p.size, p.stranded) for p in parts] == [(2, None), (1, few), (1, few)]
    with pytest.raises(RunFailed, match="some have a result and others have none"):
        components_from_reports({**WHOLE, "a": report("bd", stranded=few)}, RING)


LINE = [("d", "e"), ("e", "f"), ("f", "a"), ("a", "b")]
# Agents d, e and f reached a result. Then e left, and f restarted the computation when agent a joined. Agent
# d did not learn of the restart.
ANEW = {
    "a": report("bf", 2, 3, absent="e"),
    "b": report("a", 2, 3),
    "f": report("a", 2, 3, absent="e"),
}


@pytest.mark.parametrize("left", [{}, {"e": report("df", 1, 3)}])
def test_result_of_an_agent_that_the_others_gave_up_on_is_discarded(left):
    reports = valid_reports({**ANEW, "d": report("e", 1, 3), **left}, {"e": 2.0})
    parts = components_from_reports(reports, LINE)
    members = [(p.agents, p.reported) for p in parts]
    assert members == [
        (("a", "b", "f"), ("a", "b", "f")),
        (("d", "e"), ("d",)),
    ]
    assert parts[0].stranded is None
    assert "f has restarted in epoch 2; no agent remained to inform agent d" in parts[1].stranded


def test_discarded_result_is_detected_across_two_lost_agents():
    line = [("d", "e"), ("e", "x"), ("x", "f"), *LINE[2:]]
    anew = {**ANEW, "f": report("a", 2, 3, absent="x"), "a": report("bf", 2, 3)}
    parts = components_from_reports({**anew, "d": report("e", 1, 4)}, line)
    assert parts[1].agents == ("d", "e")
    assert "f has restarted" in parts[1].stranded


def test_agent_count_not_explained_by_a_later_epoch_is_refused():
    for f in (report("a", 1, 3, absent="e"), report("a", 2, 3)):
        reports = {"a": report("bf", f["epoch"], 3), "b": report("a", f["epoch"], 3), "f": f}
        with pytest.raises(RunFailed, match=r"agent d .* counted 4 members, but there are 2"):
            components_from_reports({**reports, "d": report("e", 1, 4)}, LINE)


def test_late_departure_discards_results_behind_it_if_the_others_restart():
    ring = 'topology={nodes=["a","b","c","d","e","f"], edges=[["a","b"],["b","c"],["c","d"],["d","e"],["e","f"],["f","a"]]}'  # noqa: E501
    events = (
        'faults.event=[{kind="crash", at=0.3, agents=["c"], down="forever"}, '
        '{kind="leave", at=4.0, agents=["e"]}, {kind="join", at=4.5, agents=["a"]}]'
    )
    alone = (ring, "environment.capacities=[6.0]", 'recovery={on_down="continue", grace=1.5}', events)
    result = run("ring-12", overrides=alone, virtual=True, plot=False)
    assert [(p.agents, p.epoch) for p in result.components] == [(("a", "b", "f"), 2), (("d", "e"), 1)]
    assert result.stranded == ["d"]
    assert set(result.allocation) == {"a", "b", "f"}
    assert result.allocation_error <= result.tolerance
    assert not result.passed


def test_agents_that_only_an_unheard_agent_joins_form_one_component():
    (part,) = components_from_reports({"a": report("b", agents=3), "c": report("b", agents=3)}, RING[:2])
    assert (part.agents, part.unheard) == (tuple("abc"), ("b",))


@pytest.mark.parametrize("link", [("b", "c"), ("c", "b")])
@pytest.mark.parametrize("members", ["ab", "abc"])
def test_an_agent_behind_an_unheard_one_took_part_only_if_it_was_counted(link, members):
    (part,) = components_from_reports({"a": report("b", agents=len(members))}, [("a", "b"), link])
    assert part.agents == tuple(members)


def test_a_later_epoch_elsewhere_leaves_a_complete_result_valid():
    parts = components_from_reports({**ANEW, "d": report("e", 1, 2)}, LINE)
    assert [part.stranded for part in parts] == [None, None]


@pytest.mark.parametrize("gone", ["ad", "bc"])
def test_only_a_remaining_neighbour_outdates_the_report_of_a_departed_agent(gone):
    assert valid_reports(HALVES, gone) == HALVES


def test_async_agents_form_one_component_that_lasts_as_long_as_its_last_agent():
    whole = describe_whole_network({"a": report("", rounds=7), "c": report("")}, "abc")
    assert (whole.unheard, whole.diameter, whole.rounds, whole.stranded) == (("b",), 2, 9, None)
    assert describe_whole_network({}, "abc").stranded
