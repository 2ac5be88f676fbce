"""Test ``faults.delay`` with an exponential distribution, in each place that takes a range."""

import asyncio
import math
import random
import statistics

import pytest

import vicinal
from vicinal._cli.entry_point import main
from vicinal.broker import topics
from vicinal.broker._faults.packets import ClientIdentity
from vicinal.runner._launch.faults.link_faults import LinkFaultModel
from vicinal.topologies.faults import FaultsSection

PAIR = [(0, 1)]
LATENCY = 0.001
MEAN = 0.05
FAULTS = {"latency": LATENCY, "delay": {"exponential": MEAN}}
PERIOD = 0.1


async def measure_delays(node):
    for _ in range(node.rules["count"]):
        node.broadcast(node.time())
    delays = []
    for _ in range(node.rules["count"]):
        message = await node.receive()
        delays.append(node.time() - message.body - LATENCY)
    return statistics.fmean(delays)


async def detect_failures(node):
    """Agent 0 beats. Agent 1 suspects it whenever a beat is later than the margin, until it gets one."""
    beats = node.rules["beats"]
    if node.id == 0:
        for beat in range(beats):
            await asyncio.sleep(beat * PERIOD - node.time())
            node.broadcast(beat)
        return None
    latest = -1

    async def listen():
        nonlocal latest
        async for message in node:
            latest = max(latest, message.body)

    listener = asyncio.create_task(listen())
    mistakes = []
    for beat in range(beats):
        await asyncio.sleep(beat * PERIOD + LATENCY + node.rules["margin"] - node.time())
        if latest == beat - 1:  # it has trusted until now
            mistakes.append(node.time())
    listener.cancel()
    return (mistakes[-1] - mistakes[0]) / (len(mistakes) - 1)


def greeting_is_early(net):
    return net.now < 0.1 or len(net.results) == 2


@pytest.mark.extended("10,000 heartbeats")
@pytest.mark.parametrize("margin", [0.02, 0.08])
def test_the_time_between_the_mistakes_of_a_heartbeat_detector_has_its_closed_form(margin):
    # A mistake begins if a beat takes longer than the margin, and the one before it less than a period more.
    chance = math.exp(-margin / MEAN) * (1 - math.exp(-(margin + PERIOD) / MEAN))
    beats = 10_000
    standard_error = math.sqrt((1 - chance) / (chance * beats))
    options = {"faults": FAULTS, "rules": {"beats": beats, "margin": margin}, "duration": 2 * beats * PERIOD}
    measured = vicinal.Simulation(PAIR, detect_failures, **options).run().results[1]
    assert measured == pytest.approx(PERIOD / chance, rel=3 * standard_error)


@pytest.mark.parametrize(
    ("common", "own", "means"),
    [({"exponential": MEAN}, [1, 1], (MEAN, 1)), ([1, 1], {"exponential": MEAN}, (1, MEAN))],
)
def test_a_link_may_have_the_other_form_of_delay(common, own, means):
    faults = {"latency": LATENCY, "delay": common, "link": [{"links": [[0, 1]], "delay": own}]}
    results = vicinal.Simulation(PAIR, measure_delays, faults=faults, rules={"count": 400}).run().results
    assert (results[0], results[1]) == pytest.approx(means, rel=3 / math.sqrt(400))


def test_the_proxy_of_processes_draws_such_delays():
    model = LinkFaultModel(FaultsSection.model_validate({"delay": {"exponential": MEAN}}), lambda: 0.0)
    rng = random.Random(0)
    delays = [model.fate(rng, ClientIdentity("b"), False, topics.say("run", "a"))[0] for _ in range(2500)]
    # The standard deviation equals the mean. That of a range from 0 would be 0.58 of it.
    assert (statistics.fmean(delays), statistics.stdev(delays)) == pytest.approx((MEAN, MEAN), rel=0.1)


@pytest.mark.extended("a run, its replay and a sweep")
def test_a_stored_run_replays_and_a_sweep_varies_the_mean(tmp_path):
    options = {"rules": {"count": 20}, "virtual": True}
    faults = FAULTS | {"link": [{"links": [[0, 1]], "delay": {"exponential": 1}}]}
    vicinal.run(PAIR, measure_delays, faults=faults, out=tmp_path / "run", **options)
    assert main(["check", str(tmp_path / "run")]) == 0
    grid = {"faults.delay.exponential": [0, 0.01, 0.02]}
    table = vicinal.sweep(
        PAIR, measure_delays, faults=FAULTS, grid=grid, out=False, library="pyarrow", **options
    )
    none, small, large = table["mean"].to_pylist()
    assert small > 0.005
    assert (none, large) == pytest.approx((0, 2 * small))


def test_a_failure_keeps_the_delay_that_it_needs():
    options = {"rules": {"count": 1}, "always": [greeting_is_early]}
    with pytest.raises(vicinal.Failure) as caught:
        vicinal.search(PAIR, measure_delays, faults={"delay": {"exponential": 1}, "reorder": 1e-6}, **options)
    assert caught.value.faults == {"delay": {"exponential": 1.0}}


@pytest.mark.parametrize(
    "faults",
    [
        {"latency": {"exponential": 0.02}},
        {"delay": 0.02},
        {"delay": {}},
        {"delay": {"exponential": -1}},
        {"delay": {"exponential": math.inf}},
        {"delay": {"exponential": True}},
        {"delay": {"normal": 0.02}},
    ],
    ids=str,
)
def test_an_error_shows_how_to_ask_for_such_a_delay(faults):
    with pytest.raises(ValueError, match=r"faults\.\w+: got .*\{ exponential = 0\.02 \}") as caught:
        vicinal.Simulation(PAIR, measure_delays, faults=faults)
    assert "faults.delay" in str(caught.value)
