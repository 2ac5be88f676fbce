"""Record the messages of small standing networks: ``python -m tests.standing.wire.transcripts`` stores them.

A transcript must be the same on every processor. So it holds bytes only where all numbers come from exact
inputs by elementary arithmetic. For phases that iterate with BLAS or logarithms, it holds the layouts.
"""

import json
import tempfile
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import numpy as np

from tests.standing.adapters import test_repeated
from tests.standing.adapters.support import START, latest, make_network, start
from tests.standing.member.street import CONFIG, Street
from vicinal._standing.files.network import load_network
from vicinal._standing.member.channel import DecisionChannel
from vicinal._standing.member.message_formats import WIRE_VERSION
from vicinal._standing.study.network import VirtualStandingNetwork
from vicinal.broker import codec
from vicinal.node._privacy.keys import SecretKey
from vicinal.node.consensus import _masked_tree
from vicinal.topologies.scenario import load_scenario

FOLDER = Path(__file__).parent / f"format-{WIRE_VERSION}"
# Later waves of an iterative solver have sizes that depend on its path, and so on the processor.
WAVE_LAYOUTS = 12
SECRETS = {name: SecretKey.from_hex(name * 64) for name in "abc"}
KEYS = {name: secret.public for name, secret in SECRETS.items()}
SHARES = dict.fromkeys("abc", 4)
PATH = {"topology": {"nodes": [*"abc"], "edges": [["a", "b"], ["b", "c"]]}}
TURNS = {"turns": {"every": 3600, "groups": [["b", "c"]]}}
MASKS = {"keys": KEYS, "privacy": {"sums": "masked", "min_participants": 3}}
VCG = {"payments": "vcg"}
GOODS = {"capacities": [12]}
UTILITIES = [{"theta": -0.5, "sigma": sigma} for sigma in (6, 9, 12)]
LINKS = {"kind": "network", "links": {"x": {"capacity": 12, "agents": [*"abc"]}}}
FLOWS = [{"w": w, "s": 1} for w in (1, 2, 4)]
GARAGE = {"kind": "convex", "periods": 2, "tariff": 0.25, "limits": {"grid": {"upper": 12}}}
CARS = [
    {
        "device": "vehicle",
        "energy": x,
        "power": 8,
        "quadratic": 0.5,
        "depart": START + 7200,
        "measured": START,
    }
    for x in (4, 8, 10)
]
ADMM = {"name": "clearing", "prices": "admm"}
# name -> (environment, mechanism, further tables, inputs, whether all processors get the same bits)
POOLED = {
    "goods": (GOODS, "summary", {}, UTILITIES, True),
    "goods-turns": (GOODS, "private-goods", TURNS, UTILITIES, True),
    "goods-cap": (GOODS | {"price_cap": 2}, "summary", {}, UTILITIES, True),
    "goods-masks": (GOODS, "summary", MASKS, UTILITIES, True),
    "goods-vcg": (GOODS, {"name": "summary", **VCG}, {}, UTILITIES, False),
    "links": (LINKS, "unicast", {}, FLOWS, False),
    "links-vcg": (LINKS, {"name": "unicast", **VCG}, {}, FLOWS, False),
    "cars": (GARAGE, "clearing", {}, CARS, False),
    "cars-masks": (GARAGE, ADMM, MASKS, CARS, False),
    "cars-cap-turns": (
        GARAGE | {"price_cap": 4},
        "clearing",
        TURNS,
        [c | {"min_power": 4} for c in CARS],
        False,
    ),
}
# Networks without fallback shares repeat the protocols of single runs.
REPEATED = {name.lower().replace(" ", "-"): name for name in test_repeated.CASES}
NAMES = ["envelope", "encrypted", *(f"pooled-{x}" for x in POOLED), *(f"repeated-{x}" for x in REPEATED)]


def transcribe(name):
    """Return the transcript of one of ``NAMES`` as text."""
    group, _, case = name.partition("-")
    with (
        patch.object(
            VirtualStandingNetwork, "_substitute_keys", lambda _, config, i: (config, SECRETS.get(i))
        ),
        patch.object(_masked_tree, "_draw_nonce", lambda: (1, 2, 3, 4)),
    ):
        if group == "pooled":
            environment, mechanism, more, inputs, exact = POOLED[case]
            network = make_network(
                environment, mechanism, SHARES, more=PATH | more, interval=3600, step=2**-10
            )
            lines = record_rounds(network, dict(zip("abc", inputs, strict=True)), exact=exact, pooled=True)
        elif group == "repeated":
            lines = record_repeated_mechanism(REPEATED[case])
        else:
            lines = record_envelopes(encrypted=group == "encrypted")
    return "".join(f"{line}\n" for line in dict.fromkeys(lines))


def record_envelopes(*, encrypted):
    """Record all that member b publishes while it joins with a new ledger, has to retransmit, asks for an
    outcome that it missed, answers such a question, renews a result, and stops.
    """
    lines = []

    def record(topic, payload):
        lines.append(f"{topic} {payload.hex()}")

    with Street(replace(CONFIG, keys=KEYS) if encrypted else CONFIG) as street:
        street.broker.connect("tap", record).subscribe(["street/b/#"])
        if encrypted:
            street.run_until(1000.035)
            return lines
        street.lose_ledger("b")
        street.restart("b")
        street.call_at(1000.015, lambda: street.delays.update({("a", "b"): ()}))
        street.call_at(1000.035, street.delays.clear)
        street.run_until(1009)
        for missing, until in (("b", 1019.9), ("c", 1029.9)):
            reconnect = street.withhold_outcome(missing)
            street.run_until(until - 9.7)
            street.crash("a")  # so that only the question can tell the outcome
            street.run_until(until)
            reconnect()
            street.restart("a")
        street.run_until(1031)
        street.sites["b"].member.close()
        street.run_until(1032)
    return lines


def record_repeated_mechanism(name):
    source, overrides = test_repeated.CASES[name]
    with tempfile.TemporaryDirectory() as folder:

        def write(stem, data):
            return test_repeated.write(Path(folder, f"{stem}.json"), data)

        if isinstance(source, dict):
            source = write(
                "single", {**test_repeated.RING, "environment": source, "mechanism": {"name": name}}
            )
        public, inputs = test_repeated.split(load_scenario(source, overrides))
        network = load_network(write("network", public))
        return record_rounds(
            network, {i: write(i, own) for i, own in inputs.items()}, exact=False, pooled=False
        )


def record_rounds(network, inputs, *, exact, pooled):
    """Record one decision before encryption. Pooled networks give bytes for the roll call of member b, and
    for all its rounds if the numbers are ``exact``. The rest is the set of layouts, from all members.
    """
    lines, layouts, publish = [], set(), DecisionChannel._publish
    in_roll_call = True

    def record(channel, topic, payload):
        nonlocal in_roll_call
        if payload[:1] == b"\x99":
            message = codec.decode(payload)
            waves = sum(layout.startswith("wave") for layout in layouts)
            if not exact and (message.kind != "wave" or waves < WAVE_LAYOUTS):
                layouts.add(f"{message.kind} {describe(message.body)} {describe(message.direct)}")
            if pooled and message.src == "b":
                if exact or in_roll_call:
                    lines.append(f"{topic} {payload.hex()}")
                in_roll_call = in_roll_call and message.body[-1] is None  # until the totals come down
        publish(channel, topic, payload)

    with patch.object(DecisionChannel, "_publish", record), start(network, inputs) as world:
        world.run(1)
        assert {decision.status for decision in latest(world).values()} == {"confirmed"}
    return [*lines, *sorted(layouts)]


def describe(value):
    """Return the types and sizes in a decoded value. The length of an exact sum depends on its last bits."""
    if isinstance(value, np.ndarray):
        return f"array{json.dumps(value.shape, separators=',:')}"
    if isinstance(value, dict):
        return "{" + ",".join(f"{key}:{describe(item)}" for key, item in value.items()) + "}"
    if not isinstance(value, tuple):
        return (
            "nil"
            if value is None
            else f"bytes[{len(value)}]"
            if type(value) is bytes
            else type(value).__name__
        )
    if value and all(type(row) is tuple and all(type(x) is float for x in row) for row in value):
        return f"{len(value)}*floats"
    items = [describe(item) for item in value]
    return f"({len(items)}*{items[0]})" if len(items) > 1 == len(set(items)) else f"({','.join(items)})"


if __name__ == "__main__":
    FOLDER.mkdir(exist_ok=True)
    for name in NAMES:
        if not (path := FOLDER / f"{name}.txt").exists():  # a stored format never changes
            path.write_text(transcribe(name), encoding="ascii", newline="\n")
