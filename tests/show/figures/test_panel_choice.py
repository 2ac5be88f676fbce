"""Which panels a figure has, by default and on request, and what its title and legend say."""

from dataclasses import replace

import numpy as np
import pytest

import vicinal
from tests.runner.records import build_record
from tests.show.built_runs import (
    TARGETS,
    VALUES,
    X,
    build_run,
    declare_outcome,
    draw,
    in_band,
    load,
    quantity,
)
from tests.show.figures.inspection import (
    find_notes,
    read_caption,
    read_curves,
    read_headline,
    read_legend,
    read_numbers,
    read_ticks,
    read_title,
)
from vicinal._functions.estimate_errors import ERROR_LABEL
from vicinal._show.figures import figure
from vicinal._show.figures.canvas import FigureStyle
from vicinal._show.figures.figure import build_figure, default_panel_names, require_drawable_panel
from vicinal.errors import UserError
from vicinal.interface._run_data.chart import PeriodChart

CHARTS = [
    PeriodChart("plan", "All", "kW", {}, {"net": [1, 2]}),
    PeriodChart("plan", "Ann", "kW", {}, {"net": [3, 4]}, subject="ann"),
]
SHARES = ("allocation", "amounts", (), [1.0, 2.0, 4.0])
TO_TOLERANCE = "rounds_to_tolerance"


def record_vectors(**lengths):
    return {f"{name}.{k}": np.add(VALUES, k) for name, length in lengths.items() for k in range(length)}


def without_target(**lengths):
    return build_run([quantity(name) for name in lengths], record_vectors(**lengths))


def with_goods(count):
    return build_run([quantity(targets={"a": [1.0] * count, "b": [1.0]})], record_vectors(x=count))


def allocating(goods=1, targets=TARGETS, **presentation):
    share = quantity("allocation", key="allocations", targets=targets)
    return build_run([share], record_vectors(allocation=goods), **declare_outcome(SHARES, **presentation))


def with_links(*recorded):
    links = [
        quantity("price", of="link", values=TARGETS, targets=TARGETS),
        quantity("empty", of="link"),
        quantity("load", of="link", values=TARGETS),
        quantity("flow", of="link", values=TARGETS),
    ]
    return build_run([X, quantity("tax", values=TARGETS), *links], dict.fromkeys(["x", *recorded], VALUES))


def counting(rounds, **fields):
    return build_run(numbers={TO_TOLERANCE: rounds}, **fields)


def read_titles(drawn):
    return [read_title(axes) for axes in drawn.axes]


def test_the_default_panels_of_one_run():
    for run, expected in [
        (build_run(recorded={"x": VALUES[:2]}), "convergence x"),
        (build_run(recorded={"x": VALUES[:1]}), "graph"),
        (build_run(recorded={}), "graph"),
        (build_run([]), "graph"),
        (with_goods(3), "convergence x"),
        (with_goods(4), "convergence"),
        (with_links("price", "load", "flow"), "convergence x load"),
        (with_links(), "convergence x"),
        (build_run(charts=CHARTS, **declare_outcome(SHARES)), "plan convergence"),
        (build_run(recorded={}, charts=CHARTS), "plan"),
        (build_run([quantity(values=TARGETS)], {"x": VALUES[:2]}), "x"),
        (without_target(messages=1, u=5, v=4, w=3, x=1), "u w"),  # eight panels fit
        (build_run(**declare_outcome(SHARES)), "outcome convergence x"),
        (build_run(**declare_outcome(("price", *SHARES[1:]))), "convergence x"),
        (build_run(**declare_outcome(("allocation", "text", (), "uvw"))), "convergence x"),
        (allocating(), "convergence allocations"),
        (allocating(suppliers=["a"]), "outcome convergence allocations"),
        (allocating(3, targets={}), "outcome allocations"),
        (allocating(4, targets={}), "outcome"),
        (without_target(allocations=4), "allocations"),
    ]:
        assert default_panel_names([run]) == expected.split()


def test_the_default_panels_of_a_comparison_are_those_that_the_runs_share():
    supplied = allocating(suppliers=["a"])
    for runs, expected in [
        ([build_run(), without_target(x=1)], "convergence"),
        ([without_target(u=1, v=1, w=1), without_target(v=1, u=1), without_target(w=1, v=1)], "v"),
        ([without_target(u=1), without_target(v=1)], "graph"),
        ([allocating(), supplied], "outcome convergence"),
        ([build_run([replace(X, distance="gap")]), supplied], "outcome"),
        ([allocating(targets={})] * 2, "outcome"),
        ([counting(7), counting(None, stopped_unsatisfied=1)], f"convergence {TO_TOLERANCE}"),
        ([counting(7), counting(None)], "convergence"),
        ([counting(7), counting(7, synchrony="free")], "convergence"),
        ([counting(7), replace(counting(7), ended=False)], "convergence"),
        ([counting(7), build_run(stopped_unsatisfied=1)], "convergence"),
    ]:
        assert default_panel_names(runs) == expected.split()


def test_a_chosen_axis_and_bands_ask_for_curves():
    for runs, expected in [
        ([build_run(), without_target(x=1)], ["convergence"]),
        ([build_run([quantity(values=TARGETS)])], ["x"]),
        ([build_run(recorded={})], ["convergence"]),
    ]:
        assert default_panel_names(runs, ["rounds"]) == default_panel_names(in_band(*runs)) == expected


def test_a_panel_is_known_if_one_of_the_runs_has_it():
    for name in (TO_TOLERANCE, "plan", "plan:ann", "load"):
        require_drawable_panel(name, [counting(3), build_run(charts=CHARTS[1:]), with_links()])
        with pytest.raises(UserError, match=name):
            require_drawable_panel(name, [build_run()])


def test_a_panel_that_does_not_suit_the_runs_is_refused():
    other_error = build_run([replace(X, distance="gap")], label="other")
    function = build_run([replace(X, distance=ERROR_LABEL)])
    unrecorded = build_run([X, quantity("tax"), quantity("price")])
    for runs, name, options, cause in [
        ([build_run(), other_error], "convergence", {}, "run and other"),
        ([build_run(), other_error], "messages", {}, "run and other"),
        (in_band(build_run(), other_error), "convergence", {}, "gap"),
        ([function, other_error, build_run()], "convergence", {}, "vicinal.averages"),
        ([build_run(charts=CHARTS[:1])], "other", {}, "outcome, plan$"),
        ([without_target(x=1)], "convergence", {}, "no convergence data"),
        ([counting(3), other_error], TO_TOLERANCE, {}, f"other: no {TO_TOLERANCE}; expected a protocol"),
        ([with_goods(1), with_goods(2)], "x", {}, "differ"),
        (in_band(with_goods(1), with_goods(2)), "x", {}, "differ"),
        ([unrecorded], "tax", {}, "one of x, graph"),
        (in_band(unrecorded), "tax", {}, "one of convergence, x, or"),
        ([unrecorded], "prise", {}, "mean price"),
        (in_band(unrecorded), "prise", {}, "mean price"),
        ([build_run([quantity(values=TARGETS)], {})], "x", {}, "nothing was recorded"),
        ([build_run(charts=CHARTS)], "plan", {"agents": ["a"]}, "omit agents="),
        ([build_run()], "x", {"agents": ["a", "z"]}, "agent z"),
        ([allocating()], "outcome", {"agents": ["a", "z"]}, "agent z"),
        ([build_run()], "graph", {"x": ["rounds"]}, "no such axis"),
        ([build_run()] * 5, "graph", {}, "at most 4"),
        ([build_run()] * 29, "x", {}, "29 runs"),
        (in_band(*(build_run(label=str(k)) for k in range(29))), "x", {}, "29 labels"),
        ([with_goods(41)], "x", {}, "41 panels"),
    ]:
        with pytest.raises(UserError, match=cause):
            build_figure(runs, [name], **options)


def test_a_figure_may_reach_each_limit_and_a_band_counts_as_one_line(monkeypatch):
    for limit in ("MAX_RUNS", "MAX_GRAPHS", "MAX_PANELS"):
        monkeypatch.setattr(figure, limit, 1)
    assert len(build_figure([build_run()], ["graph"]).axes) == 1
    assert len(build_figure(in_band(build_run(), build_run()), ["x"]).axes) == 1


def test_each_good_has_a_titled_panel_with_the_chosen_agents():
    run = build_run([quantity(targets={"c": [5.0, 7.0]}, target="the mean")], record_vectors(x=2), agents=8)
    drawn = build_figure([run], ["x"], agents=["c"], look=FigureStyle(headline=False))
    assert [read_curves(axes) for axes in drawn.axes] == [
        [[[4, 6, 9], [3, 1, 3]], [[9], [5]]],
        [[[4, 6, 9], [4, 2, 4]], [[9], [7]]],
    ]
    # Each title has the good's number, and says that 3 of the 8 agents are recorded.
    assert [read_numbers(title) for title in read_titles(drawn)] == [[0, 2, 3, 8], [1, 2, 3, 8]]
    assert all("the mean" in title for title in read_titles(drawn))
    assert (read_headline(drawn), drawn.legends) == ("", [])


@pytest.mark.parametrize(("headline", "numbers"), [(True, [3, 8]), (False, [])])
def test_a_single_panel_has_its_title_only_below_a_headline(headline, numbers):
    drawn = build_figure([build_run(agents=8)], ["convergence"], look=FigureStyle(headline=headline))
    assert read_numbers(*read_titles(drawn)) == numbers
    assert bool(read_headline(drawn)) == headline


@pytest.mark.parametrize("banded", [False, True])
def test_a_comparison_names_its_runs_its_units_and_what_stands_for_their_agents(banded):
    quantities = [X, quantity(key="gaps", log=True), quantity(key="loads", of="link")]
    runs = [build_run(quantities, label=label) for label in ("one", "long " * 30)]
    drawn = build_figure(in_band(*runs) if banded else runs, ["x", "gaps", "loads"])
    assert [text.split() for text in read_legend(drawn)] == [x.label.split() for x in runs]
    for axes, statistic in zip(drawn.axes, ["median", "maximum", "maximum"], strict=True):
        assert statistic in read_title(axes)
        assert "kW" in axes.get_ylabel()
        assert bool(read_caption(axes)) == banded


def test_bands_without_a_headline_have_no_caption_but_count_their_failures():
    runs = [build_run(), build_run(stalled="stuck"), *[build_run(stopped_unsatisfied=1)] * 2]
    drawn = build_figure(in_band(*runs), ["x"], look=FigureStyle(headline=False))
    assert read_legend(drawn) == ["run (1 of 4 failed, 2 of 4 not converged)"]
    assert not read_caption(drawn.axes[0])


def test_each_run_has_its_own_panel_for_the_selected_chart():
    drawn = build_figure([build_run(charts=CHARTS, label=label) for label in "pq"], ["plan:ann"])
    assert read_titles(drawn) == ["p: Ann", "q: Ann"]
    assert [axes.patches[0].get_data().values.tolist() for axes in drawn.axes] == [[3, 4]] * 2


@pytest.mark.parametrize(
    ("rounds", "of", "has_bars"), [(1, "agent", True), (2, "agent", False), (1, "link", False)]
)
def test_agents_values_are_bars_if_some_run_computed_them_in_one_round(rounds, of, has_bars):
    outcome = declare_outcome(("x", *SHARES[1:]))
    runs = [build_run([quantity("y"), quantity(of=of)], {"x": VALUES[:k]}, **outcome) for k in (3, rounds)]
    assert len(read_curves(draw("x", *runs))) == (0 if has_bars else 2)


def test_quantities_that_share_a_key_stay_curves_if_one_has_several_rounds():
    once = np.where([[True], [False], [False]], VALUES, np.nan)
    run = build_run(
        [quantity(), quantity("y", key="x")], {"x": VALUES, "y": once}, **declare_outcome(("x", *SHARES[1:]))
    )
    assert [len(read_curves(axes)) for axes in build_figure([run], ["x"]).axes] == [3, 3]


def test_a_run_that_recorded_a_single_agent_says_so():
    run = replace(build_run(), record=build_record("a", [0], {"x": [[1.0]]}))
    assert read_numbers(run.partial_recording_suffix) == [1, 3]


def test_each_bar_of_rounds_has_its_runs_name_and_count():
    runs = [counting(7, label="quick run"), counting(None, label="slow", stopped_unsatisfied=1)]
    curves, axes = build_figure(runs, ["x", TO_TOLERANCE]).axes
    assert len(read_curves(curves)) == 2
    assert axes.get_subplotspec().get_gridspec().get_height_ratios()[1] > 0
    assert read_ticks(axes.yaxis) == ["quick run", "slow"]
    assert find_notes(axes, "") == [((7, 0), [7]), (pytest.approx((0, 1)), [11])]
    assert "rounds" in axes.get_xlabel()


def test_the_headline_has_the_agents_the_length_and_the_final_error():
    lottery = declare_outcome(("chance", "lottery", "uv", [[0.5, 0.5]]))
    for run, numbers, words in [
        (build_run(numbers={"error": 2.5e-7}), [3, 11, 2.5e-7], {"round"}),
        (build_run(numbers={"error": 1.0, "allocation_error": 0.0}), [3, 11, 0], {"round"}),
        (build_run(synchrony="free", play_rounds=2), [3, 11], {"tick"}),
        (build_run(play_rounds=2, **lottery), [3, 11, 2], {"round", "decision"}),
        (replace(build_run(), ended=False), [3, 10], {"round", "no result"}),
        (build_run(loaded=load("async")), [3, 5], set()),
        (replace(build_run(loaded=load("async")), ended=False), [3, 5], {"no result"}),
    ]:
        headline = figure._headline(run)
        assert read_numbers(headline) == numbers
        assert {
            word for word in ("round", "tick", "decision", "setup", "no result") if word in headline
        } == words


def test_bands_with_a_negative_value_are_refused_only_on_a_logarithmic_axis():
    runs = in_band(build_run(recorded={"x": np.abs(VALUES)}), build_run())
    assert read_curves(draw("x", *runs, agents=["b"]))[0] == [[4, 6, 9], [0, -6, -4]]
    with pytest.raises(UserError, match="negative"):
        draw("x", *runs, agents=["b"], scale="log")


@pytest.mark.parametrize(
    ("returned", "panels"),
    [([1.01, 2.0, 3.0], ["x"]), ([7.0, 7.0, 7.0], ["x"]), ([0.0, 1.0, 0.0], ["x", "graph"])],
)
def test_the_overview_has_the_graph_for_different_values_that_no_curve_shows(returned, panels):
    value = quantity("value", values={i: [x] for i, x in zip("abc", returned, strict=True)})
    run = build_run([quantity(), value], {"x": [[9.0, 0.0, 3.0], [1.0, 2.0, 3.0], [1.0, 2.0, 3.0]]})
    assert default_panel_names([run]) == panels
    assert default_panel_names([run], nodes="x") == ["x", "graph"]
    assert default_panel_names([run], nodes="absent") == default_panel_names([run])


@pytest.mark.extended("runs a mechanism")
@pytest.mark.parametrize(("recorded", "has_loads"), [(2, False), (4, True)])
def test_an_overview_has_loads_only_if_the_record_suffices(recorded, has_loads):
    users = {"ab": "bc", "bc": "bd", "cd": "ab"}
    links = {link: {"capacity": 5, "agents": list(agents)} for link, agents in users.items()}
    result = vicinal.run(
        {"topology": {"links": "hub"}},
        "unicast",
        utilities={agent: {"family": "log", "w": 10} for agent in "abcd"},
        environment={"links": links},
        overrides={"record.agents": recorded},
        lockstep=True,
        out=False,
    )
    assert any("load" in axes.get_ylabel() for axes in result.plot().axes) == has_loads


def test_an_overview_does_not_draw_the_worlds_time_against_itself():
    names = ["world.time", "u"]
    run = build_run(list(map(quantity, names)), dict.fromkeys(names, VALUES))
    assert default_panel_names([run], ["steps"]) == names
    assert default_panel_names([run], ["world.time"]) == ["u"]
