"""Test that the plans of ``explore`` have every fault that is allowed, no other, and none that ends late."""

import functools
import itertools
import math
import random

import pytest

from vicinal._explore.arguments import build_setup
from vicinal._explore.searching.fault_tables import TableDrawer
from vicinal._explore.searching.plans import FAULT_CLASSES, Planner
from vicinal._explore.searching.step_kinds import StepKind
from vicinal._explore.searching.tactics import (
    Ambush,
    LateAfterRestart,
    PermanentCrashes,
    SlowPhase,
    Stragglers,
)
from vicinal.broker._faults.virtual_links import REORDER_DELAY

ALL = tuple(FAULT_CLASSES)
COMPLETE = {"a": list("bcde"), "b": list("cde"), "c": list("de"), "d": ["e"]}
LINKS = [("a", "b"), ("b", "a"), ("b", "c")]
CHANGE = (("set", "role", "leader"),)
KINDS = {
    "idle": StepKind((), (), ()),
    "heartbeat": StepKind((), ("ping",), ()),
    "echo": StepKind(("ping",), ("pong",), ()),
    "restart": StepKind((), ("ping",), ("restart",)),
    "timeout": StepKind((), (), CHANGE),
    "learn": StepKind(("vote",), (), CHANGE),
    "answer": StepKind(("ask",), ("vote",), CHANGE),
    "initiate": StepKind((), ("ask",), CHANGE),
}


async def idle(node):
    await node.receive()


def create_planner(classes=ALL, graph=COMPLETE, *, fifo=False, **options):
    setup, _ = build_setup(graph, idle, fifo=fifo)
    return Planner(setup, random.Random(0), classes, **{"drift": 0, "until": 4, **options})


def draw_plans(planner, count=60, kinds=KINDS):
    return [planner.draw(number, [KINDS[name] for name in kinds]) for number in range(count)]


@functools.cache
def draw_many_plans():
    return draw_plans(create_planner(drift=0.1, early_share=0.8), 400)


def name_faults(plan):
    faults = plan.faults
    names = faults.model_fields_set - {"until", "link", "storm"}
    names |= {"dead link" if entry.loss else "slow link" for entry in faults.link}
    if faults.storm:
        names |= {f"{kind} storm" for kind in faults.storm.model_fields_set - {"between", "lasts"}}
    return names | {rule.action for rule in plan.rules} | {"mute" for rule in plan.rules if rule.mute}


@pytest.mark.parametrize(
    ("only", "expected"),
    [
        ("loss", {"loss", "dead link", "cut storm", "partition storm", "drop", "cut", "isolate", "mute"}),
        ("duplicate", {"duplicate"}),
        ("delay", {"delay", "reorder", "slow link"}),
        ("crash", {"crash storm", "crash", "restart"}),
        ("pause", {"pause storm", "pause"}),
    ],
)
def test_a_class_of_faults_brings_all_of_its_kinds_and_no_other(only, expected):
    planner = create_planner([only])
    plans = draw_plans(planner, 100)
    plans += [planner.add_permanent_crashes(planner.add_holds(plan), "abc") for plan in plans[:40]]
    assert set().union(*map(name_faults, plans)) == expected


def test_an_agent_without_links_is_only_crashed_and_paused():
    planner = create_planner(graph={"a": []})
    plans = draw_plans(planner)
    assert set().union(*map(name_faults, plans)) == {
        "crash storm",
        "crash",
        "restart",
        "pause storm",
        "pause",
    }
    assert [planner.add_holds(plan) for plan in plans] == plans


@pytest.mark.parametrize("until", [0.001, 0.25, REORDER_DELAY, 4])
def test_rates_last_as_long_as_their_messages_still_arrive_before_the_quiet_period(until):
    drawer = TableDrawer(random.Random(0), ALL, LINKS, until)
    tables = [drawer.build_mild_rates(), *(drawer.draw_rates(0.5) for _ in range(100))]
    assert any(tables)
    for table in filter(None, tables):
        longest = max(part.get("delay", [0, 0])[1] for part in (table, *table.get("link", ())))
        longest += REORDER_DELAY * ("reorder" in table)
        assert len(table) > 1
        assert table["until"] > 0
        assert -1e-9 < until - table["until"] - longest < 0.001 + 1e-9  # times are whole milliseconds


def test_rates_occur_alone_and_together_and_bad_links_follow_the_edges():
    drawer = TableDrawer(random.Random(0), ALL, LINKS, 4)
    tables = [drawer.draw_rates(0.5) for _ in range(400)]
    assert len({frozenset(table) for table in tables}) == 2**5  # three rates, a delay and a bad link
    bad_links = {frozenset(table["link"][0]["links"]) for table in tables if "link" in table}
    assert bad_links == {frozenset(LINKS[:2]), *(frozenset([link]) for link in LINKS)}


def test_a_short_run_has_every_rate_except_reordering():
    drawer = TableDrawer(random.Random(0), ALL, LINKS, 0.4)
    keys = set().union(*(drawer.draw_rates(1) for _ in range(20)))
    assert keys == {"loss", "duplicate", "delay", "link", "until"}


@pytest.mark.parametrize("until", [0.003, 0.5, 4])
def test_storms_end_before_the_quiet_period_even_after_rounding(until):
    drawer = TableDrawer(random.Random(0), ALL, LINKS, until)
    tables = [draw() for draw in (drawer.draw_narrow_storm, drawer.draw_mixed_storm) * 60]
    storms = [table["storm"] for table in tables if table]
    assert {len(storm.keys() - {"between", "lasts"}) for storm in storms} == {1, 2, 3, 4}
    for storm in storms:
        assert 0 < storm["between"][1] <= until - storm["lasts"][1] - 0.001


def test_storms_aimed_faults_and_flapping_each_come_with_mild_harsh_and_no_loss():
    losses = {"storm": set(), "aimed": set(), "flapping": set()}
    for plan in draw_many_plans():
        kind = "flapping" if plan.target else "aimed" if plan.rules else "storm"
        losses[kind].add(plan.faults.loss)
    for rates in losses.values():
        assert min(rates) == 0
        assert len(rates) >= 2
    assert min(max(losses["storm"]), max(losses["aimed"])) > 0.4


def test_a_storm_has_every_mild_fault_or_a_few_that_may_be_harsh():
    storms = [name_faults(plan) for plan in draw_many_plans() if plan.faults.storm]
    events = {f"{kind} storm" for kind in ("crash", "pause", "cut", "partition")}
    assert (
        sum(names - {"drift"} == {*events, "loss", "duplicate", "reorder"} for names in storms)
        > len(storms) / 2
    )
    assert any(len(names & events) == 1 for names in storms)


def test_drift_a_late_begin_and_an_early_end_apply_to_some_plans():
    plans = draw_many_plans()
    assert {plan.faults.drift for plan in plans} == {0, 0.1}
    assert {plan.begin > 0 for plan in plans} == {False, True}
    assert 0.7 < sum(plan.patience < math.inf for plan in plans) / len(plans) < 0.9
    for plan in plans[:20]:
        assert name_faults(plan.without_faults()) == name_faults(plan) & {"drift"}


def test_a_flapping_agent_is_sometimes_the_only_bridge_between_two_halves():
    flapping = [plan for plan in draw_many_plans() if plan.target]
    splits = [(plan, entry.links) for plan in flapping for entry in plan.faults.link if len(entry.links) > 2]
    assert 0 < len(splits) < len(flapping)
    for plan, links in splits:
        assert sorted(sender for sender, _ in links) == sorted(2 * "abcde".replace(plan.target, ""))
        assert plan.faults.until <= plan.until


def list_families(plans, action):
    families = {rule.family for plan in plans for rule in plan.rules if rule.action == action}
    return {" ".join(name for name, kind in KINDS.items() if family(kind)) for family in families}


def test_rules_aim_at_steps_that_send_change_answer_or_initiate():
    plans = draw_many_plans()
    sending = {"heartbeat echo restart answer initiate", "answer", "initiate"}
    assert list_families(plans, "drop") == sending
    for action in ("crash", "pause"):
        assert list_families(plans, action) == {*sending, " ".join(KINDS), "timeout learn answer initiate"}
    assert {rule.mute for plan in plans for rule in plan.rules if rule.action == "crash"} == {False, True}


@pytest.mark.parametrize("kinds", [[], ["idle"]])
def test_no_rule_aims_at_steps_that_never_occur(kinds):
    assert list_families(draw_plans(create_planner(), kinds=kinds), "crash") == {" ".join(KINDS)}


def test_a_single_outage_usually_hits_the_busiest_agent_and_may_lose_its_messages():
    planner = create_planner()
    blank = planner.draw(0, ()).without_faults()
    plans = [plan for _ in range(100) if (plan := planner.add_permanent_crashes(blank, "abc")).rules]
    assert len(plans) / 2 < sum(plan.targets_busiest for plan in plans) < len(plans)
    assert {plan.rules[0].mute for plan in plans} == {False, True}


def test_a_single_outage_also_strikes_an_agent_that_never_answers():
    planner = create_planner()
    blank = planner.draw(0, ()).without_faults()
    plans = [plan for _ in range(50) if (plan := planner.add_permanent_crashes(blank, "abc")).rules]
    assert {plan.rules[0].action for plan in plans} == {"crash", "isolate", "pause"}
    for plan in plans:
        assert any(rule.family(KINDS["learn"]) and rule.share == 1 for rule in plan.rules)


def test_half_of_the_plans_get_holds_beside_their_faults_or_beside_milder_ones():
    planner = create_planner(drift=0.1)
    storm = next(plan for plan in draw_plans(planner, 10) if plan.faults.storm and plan.faults.drift)
    plans = [planner.add_holds(storm) for _ in range(400)]
    assert 160 < plans.count(storm) < 240
    found = {(type(tactic), bool(plan.faults.storm)) for plan in plans for tactic in plan.tactics}
    assert found == set(itertools.product((Stragglers, SlowPhase, Ambush, LateAfterRestart), (False, True)))
    milder = {(plan.strikes, plan.faults.loss, plan.faults.drift) for plan in plans if not plan.faults.storm}
    assert milder == set(itertools.product((0, 1), (0, 0.1), [0.1]))


def test_half_of_the_plans_get_stalls_and_few_of_those_lose_their_other_faults():
    planner = create_planner()
    storm = next(plan for plan in draw_plans(planner, 10) if plan.faults.storm)
    stalled = [plan for _ in range(400) if (plan := planner.add_stalls(storm)).stalls]
    assert 160 < len(stalled) < 240
    assert 0 < sum(not plan.faults.storm for plan in stalled) < len(stalled) / 5


def test_permanent_crashes_join_a_plan_or_a_single_outage_and_displace_no_holds():
    planner = create_planner()
    storm = next(plan for plan in draw_plans(planner, 10) if plan.faults.storm)
    plans = [planner.add_permanent_crashes(storm, "abc") for _ in range(40)]
    found = {(plan.strikes, *map(type, plan.tactics)) for plan in plans}
    assert found == {(0,), (0, PermanentCrashes), (1, PermanentCrashes)}
    holds = Stragglers(random.Random(0), 0, 4, may_duplicate=False)
    for _ in range(20):
        assert holds in planner.add_permanent_crashes(storm.with_tactic(holds), "abc").tactics


def test_neither_storms_nor_flapping_hit_a_spared_agent():
    plans = draw_plans(create_planner(["crash"], spare="abc"))
    assert not any(plan.faults.storm for plan in plans)
    assert {event.agents for plan in plans for event in plan.faults.event} == {("d",), ("e",)}
    assert {plan.target for plan in plans} == {None, "d", "e"}
