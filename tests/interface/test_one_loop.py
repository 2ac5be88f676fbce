"""The loop for functions in lockstep shows exactly what the general block and virtual time show."""

import copy
import pickle
import threading
import weakref
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict
from functools import partial
from pathlib import Path
from unittest import mock

import networkx as nx
import numpy as np
import pytest

import vicinal
from tests.interface.drawn_functions import draw_case, drawn_function, observe_run
from vicinal import Say
from vicinal._functions import one_loop
from vicinal.interface import registry

LINKS = [None, {"loss": 0.0}, {"loss": 0.4}, {"up": 0.5}, {"delay": [0, 2], "up": 0.8}]


@pytest.fixture
def round_kinds(monkeypatch):
    """Count the loop's rounds: plain ones by their kind, and all others under None."""
    counts = Counter()
    collect_messages = one_loop._LoopMembers.collect_messages

    def count(members):
        messages = collect_messages(members)
        counts[members._plain_kind] += 1
        return messages

    monkeypatch.setattr(one_loop._LoopMembers, "collect_messages", count)
    return counts


@pytest.mark.extended("more drawn functions", but=["0"])
@pytest.mark.parametrize("first_seed", range(0, 300, 30))
def test_the_loop_equals_the_general_block(first_seed, tmp_path, monkeypatch, round_kinds):
    seeds = range(first_seed, first_seed + 30)
    in_loop = {seed: observe_run(seed, tmp_path / f"loop{seed}", lockstep=True) for seed in seeds}
    assert set(round_kinds) == {None, "", "<all_settled>"}
    assert 0 < sum("error" in shown for shown in in_loop.values()) < len(seeds) / 2
    assert any(shown["costs"] and shown["record"] for shown in in_loop.values())
    round_kinds.clear()
    monkeypatch.setattr(registry, "fits_one_loop", lambda configs: False)
    for seed in seeds:
        assert in_loop[seed] == observe_run(seed, tmp_path / f"general{seed}", lockstep=True), seed
    assert not round_kinds


def list_later_rows(shown):
    """Leave out round 0. If its two messages record other names, the modes may keep different ones."""
    return [row for row in shown["record"] if row["round"]]


@pytest.mark.extended("more drawn functions", but=["0"])
@pytest.mark.parametrize("first_seed", range(0, 60, 12))
def test_the_loop_equals_virtual_time(first_seed, tmp_path):
    compared = 0
    for seed in range(first_seed, first_seed + 12):
        if draw_case(seed)[2]["rules"]["steady"]:  # only lockstep skips rounds
            continue
        in_loop = observe_run(seed, tmp_path / f"loop{seed}", lockstep=True)
        if "error" in in_loop:
            continue
        simulated = observe_run(seed, tmp_path / f"virtual{seed}", virtual=True)
        for name in ("values", "sent_messages", "sent_bytes", "costs"):
            assert in_loop[name] == simulated[name], (seed, name)
        assert list_later_rows(in_loop) == list_later_rows(simulated), seed
        compared += 1
    assert compared > 2


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
@pytest.mark.parametrize("links", [None, {"loss": 0.2, "up": 0.7, "delay": [0, 2]}])
def test_a_host_group_that_holds_a_whole_island_equals_lockstep(links, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(Path(__file__).parents[2]))  # a dependency also installs `tests`
    rules = draw_case(0)[2]["rules"] | {"direct": 0.3, "unusual": 0.1, "kinds": 0.2, "early": 0.3}
    rules |= {"settles": False, "mistake_step": -1, "steady": 0}
    run = partial(vicinal.run, nx.lollipop_graph(3, 2), drawn_function, rules=rules, links=links)
    grouped = run(hosts=1, overrides={"broker.connections": "group"})
    alone = run(lockstep=True)
    for name in ("values", "sent_messages", "sent_bytes"):
        assert getattr(grouped, name) == getattr(alone, name)


def look_before_hearing(config):
    """Return what the validators were shown, in rounds with every sort of body."""
    shown = []

    def note(body, sender):
        shown.append(repr((body, sender)))
        return True

    for body in (1.5, None, [1, [2]], {3: {4}}, np.ones(2)):
        if config.rules["settles"]:
            config.all_settled(False)
        yield Say(body, to=dict.fromkeys(config.neighbours, body), accepts=note, accepts_direct=note)
    return shown


@pytest.mark.parametrize(("links", "settles"), [(None, False), (None, True), ({"up": 0.5}, False)])
def test_validators_leave_a_round_plain_and_see_what_the_general_block_shows(
    links, settles, monkeypatch, round_kinds
):
    graph = nx.Graph([("b", "a"), ("a", (1, 2))])
    options = {"rules": {"settles": settles}, "links": links, "lockstep": True}
    in_loop = vicinal.run(graph, look_before_hearing, **options).values
    assert round_kinds.total() == 5
    assert None not in round_kinds
    assert "([1, [2]], (1, 2))" in in_loop["a"]
    monkeypatch.setattr(registry, "fits_one_loop", lambda configs: False)
    assert in_loop == vicinal.run(graph, look_before_hearing, **options).values


def validate_destructively(config):
    """Return what arrives, although the validators take the lists of the messages apart."""

    def is_signed(body, sender):
        return body["items"].pop() == "signed"

    for _ in range(3):
        body = {"items": [config.agent, "signed"]}
        direct = dict.fromkeys(config.neighbours, body)
        heard = yield Say(body, to=direct, accepts=is_signed, accepts_direct=is_signed)
    return heard.broadcasts, heard.direct


def test_a_validator_changes_no_message():
    values = vicinal.run(nx.path_graph(3), validate_destructively, lockstep=True).values
    assert values[0] == values[2] == ({1: {"items": [1, "signed"]}},) * 2


def repeat_with_steady(config):
    """Send one object, first without ``steady``. From round 2 on, the rounds bring no news."""
    skipped = []
    for steady in (0, 0, 3, 0):
        heard = yield Say(config.rules["bodies"][len(skipped) == 1], steady=steady)
        skipped.append(heard.skipped)
    return skipped


@pytest.mark.parametrize(
    ("bodies", "skipped"), [([1, 1], [0, 0, 3, 0]), ([1, 2], [0, 0, 0, 0]), ([[], []], [0, 0, 0, 0])]
)
def test_steady_skips_the_round_after_a_plain_one_only_if_nothing_has_changed(bodies, skipped):
    result = vicinal.run([(0, 1)], repeat_with_steady, rules={"bodies": bodies}, lockstep=True)
    assert result.values == {0: skipped, 1: skipped}


@pytest.mark.parametrize("wrap", [lambda x: x, lambda x: (x, 1), lambda x: {"x": [x]}])
@pytest.mark.parametrize("links", [None, {"delay": 1}])
def test_agents_that_change_their_arrays_harm_nobody(wrap, links):
    def find_array(body):
        return body["x"][0] if isinstance(body, dict) else body[0] if isinstance(body, tuple) else body

    def scribble(config):
        seen = []
        for _ in range(4):
            own = np.ones(2)
            heard = yield Say(wrap(own), to=dict.fromkeys(config.neighbours, wrap(own)))
            own[:] = -1
            for _, body, _ in heard.arrivals:
                seen += find_array(body).tolist()
                find_array(body)[:] = -2
        return min(seen)

    result = vicinal.run(nx.complete_graph(3), scribble, links=links, lockstep=True)
    assert list(result.values.values()) == [1.0] * 3


@pytest.mark.parametrize("links", LINKS)
@pytest.mark.parametrize("duplicate", [copy.deepcopy, lambda x: pickle.loads(pickle.dumps(x))])
def test_copies_of_heard_and_config_keep_their_round(links, duplicate):
    def keep_copies(config):
        copies, seen = [], []
        for step in range(6):
            heard = yield Say(step, to=dict.fromkeys(config.neighbours, -step))
            copies.append(duplicate((heard, config)))
            seen.append((heard.broadcasts, heard.direct, heard.arrivals, config.reachable))
        assert seen == [(x.broadcasts, x.direct, x.arrivals, own.reachable) for x, own in copies]
        return any(broadcasts for broadcasts, *_ in seen)

    assert all(vicinal.run(nx.complete_graph(3), keep_copies, links=links, lockstep=True).values.values())


@pytest.mark.parametrize("links", [None, {"loss": 0.0}, {"up": [True, True, False]}])
def test_an_edit_of_heard_acts_on_broadcasts_and_without_links_on_arrivals(links):
    def edit(config):
        yield Say(0)
        other = 1 - config.agent
        heard = yield Say(1, to={other: 2})
        heard.messages[other] = 10
        heard.direct.clear()
        return heard.broadcasts[other], [body for _, body, _ in heard.arrivals]

    values = vicinal.run([(0, 1)], edit, links=links, lockstep=True).values
    assert values[0] == (10, [10] if links is None else [1, 2])


@pytest.mark.parametrize(("links", "age"), [({"loss": 0.0}, 0), ({"delay": 1}, 1)])
def test_heard_is_plain_data_that_holds_its_arrivals_before_they_are_read(links, age):
    def return_heard(config):
        yield Say(7)
        heard = yield Say(7)
        assert heard == copy.deepcopy(heard)
        return type(heard)(**asdict((yield Say(7)))).arrivals

    value = vicinal.run([(0, 1)], return_heard, links=links, lockstep=True).values[0]
    assert value == ((1, 7, age),)


@pytest.mark.parametrize("links", [None, {"loss": 0.1}])
def test_an_error_about_heard_has_its_advice(links):
    def misuse(config):
        yield Say(1)
        return len((yield Say(1)))

    with pytest.raises(vicinal.RunFailed, match="; Heard has the attributes messages"):
        vicinal.run([(0, 1)], misuse, links=links, lockstep=True)


def list_reachable(config):
    seen = []
    for step in range(300):
        heard = yield Say(step)
        seen.append((config.reachable, tuple(heard.broadcasts)))
    return seen


@pytest.mark.extended("several runs in threads")
def test_runs_in_several_threads_draw_the_same_edges(tmp_path):
    def run(name):
        options = {"links": {"up": 0.5}, "lockstep": True, "out": tmp_path / str(name)}
        return vicinal.run(nx.complete_graph(5), list_reachable, **options).values

    alone = run("alone")
    with ThreadPoolExecutor(3) as pool:
        assert list(pool.map(run, range(3))) == [alone] * 3


def test_an_agent_is_freed_as_soon_as_it_has_returned():
    inputs = mock.Mock(references={})  # which the agents share

    def hold(config):
        config.private["model"] = np.zeros(3)
        inputs.references[config.agent] = weakref.ref(config.private["model"])
        yield Say(1.0)
        yield Say(1.0)
        return inputs.references[0]() is None

    result = vicinal.run([(0, 1)], hold, private={0: {}, 1: {}}, links={"up": 0.5}, lockstep=True)
    assert result.values == {0: False, 1: True}


def test_a_slow_step_and_ctrl_c_name_an_agent_whose_generator_has_no_config(caplog, monkeypatch):
    named = threading.Event()

    def wait(is_slow):
        for _ in range(3):
            yield Say(1.0)
        if is_slow:
            assert named.wait(60)
            raise KeyboardInterrupt

    def start(config):
        return wait(config.agent == (0, 1))

    monkeypatch.setattr(caplog.handler, "filters", [lambda record: named.set() or True])
    with pytest.raises(KeyboardInterrupt):
        vicinal.run([((0, 0), (0, 1))], start, lockstep=True, overrides={"synchrony.step_timeout": 0.05})
    assert "a step of agent (0, 1) in wait" in caplog.text
    assert "interrupted agent (0, 1) in wait" in caplog.text


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("every", [1, 3])
def test_the_loop_records_vectors_as_virtual_time_does(every):
    def record_vectors(config):
        x = np.arange(6.0).reshape(2, 3).T + config.agent  # its rows are not those of its memory
        for step in range(12):
            x += 0.5  # in place, after it was recorded
            record = {"x": x, "step": float(step)}
            if step == 4:
                record = dict(reversed(record.items()))
            elif step == 6 and config.agent == 1:
                record["x"] = x * [1, np.nan]
            elif step == 9:
                record["x"] = x[0]
            yield Say(1.0, record=record)

    def list_rows(**mode):
        result = vicinal.run(nx.path_graph(3), record_vectors, overrides={"record.every": every}, **mode)
        return result.to_frame("pyarrow", of="record").drop_columns(["time"]).to_pylist()

    assert list_rows(lockstep=True) == list_rows(virtual=True) != []


def test_recording_both_infinities_makes_numpy_warn_of_nothing():
    def narrow_down(config):
        for bounds in np.array([[-np.inf, np.inf], [1.0, 2.0]]):
            yield Say(record={"low": bounds[0], "high": bounds[1]})

    record = vicinal.run([(0, 1)], narrow_down, lockstep=True, out=False).to_frame(of="record")
    assert set(zip(record["name"], record["value"], strict=True)) == {("low", 1.0), ("high", 2.0)}
