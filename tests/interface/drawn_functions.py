"""Draw a graph, links and a protocol function from a seed, and describe all that a run of them shows."""

import enum
import math
import random
import re
from dataclasses import dataclass
from pathlib import Path

import networkx as nx
import numpy as np
import pyarrow.parquet as pq

import vicinal
from vicinal import Say

ROUNDS = 14


@vicinal.message
@dataclass
class Offer:
    price: float
    items: list


@vicinal.message
class Colour(enum.Enum):
    RED = "red"


ORDINARY_BODIES = [
    lambda x: None,
    lambda x: x,
    lambda x: np.float64(x),
    lambda x: int(x * 10 ** (20 * x)) - 40,
    lambda x: x > 0.5,
    lambda x: "ab" * int(40 * x),
    lambda x: np.full(int(50 * x), x),
    lambda x: np.arange(9.0)[::-2],
    lambda x: (),
    lambda x: (x, np.float64(x), 3, None, True),
    lambda x: ("step", x),
    lambda x: (np.full(3, x), 7, np.zeros(2)),
    lambda x: (np.full(3, x), 7),
    lambda x: (np.full(3, x), np.zeros(2)),
    lambda x: (np.full(3, x), {"x": x}),
    lambda x: [],
    lambda x: [x, 1],
    lambda x: [x, [np.ones(2)]],
    lambda x: (x, (1, 2)),
    lambda x: {"x": x, "y": np.ones(2)},
    lambda x: {"x": x, "y": None},
    lambda x: {"x": {"y": [np.float64(x)]}},
    lambda x: np.full((2, 3), x).T,
    lambda x: np.array(x),
    lambda x: np.float32(x),
    lambda x: np.full(int(5 * x), x, np.float32),
    lambda x: np.arange(6, dtype=np.float32).reshape(2, 3).T,
]
UNUSUAL_BODIES = [
    lambda x: math.inf,
    lambda x: (1, -math.inf),
    lambda x: 2.0**97,
    lambda x: 2**70,
    lambda x: "Zürich",
    lambda x: b"\x00",
    lambda x: ("vicinal:note", x),
    lambda x: tuple(range(16)),
    lambda x: {"x": x, "größe": np.ones(2)},
    lambda x: dict.fromkeys("abcdefghijklmnop", x),
    lambda x: {(0, 1): x, 2: [3]},
    lambda x: {1, 2},
    lambda x: np.arange(3),
    lambda x: np.float16(x),
    lambda x: np.full(2, 6e11, np.float32),
    lambda x: np.ones(2, ">f4"),
    lambda x: np.full(40_000, x),
    lambda x: Offer(x, [1]),
    lambda x: Colour.RED,
]
RECORDS = [
    lambda x: None,
    lambda x: {"estimate": x},
    lambda x: {"estimate": np.float64(x), "count": 3},
    lambda x: {"estimate": x, "slope": np.array([x, 1.0])},
    lambda x: {"gap": math.nan if x < 0.5 else x, "label": "text"},
]
MISTAKES = [
    lambda config: Say(math.nan),
    lambda config: Say((1.0, np.array([math.nan]))),
    lambda config: Say(to=dict.fromkeys(config.out_neighbours, math.nan)),
    lambda config: Say(object()),
    lambda config: Say("\ud800"),
    lambda config: Say(np.zeros(140_000)),
    lambda config: Say(np.zeros(70_000), to=dict.fromkeys(config.out_neighbours, np.zeros(70_000))),
    lambda config: Say(1.0, to={"nobody": 1.0}),
    lambda config: Say(1.0, to={config.agent: 1.0}),
    lambda config: Say(to=dict.fromkeys(config.in_neighbours, 1.0)),
    lambda config: Say(1.0, to=[1]),
    lambda config: Say(1.0, record=[1]),
    lambda config: Say(1.0, kind="alone"),
    lambda config: Say(1.0, accepts=lambda body, sender: False),
    lambda config: Say(1.0, accepts=lambda body, sender: body + 1),
    lambda config: Say(
        to=dict.fromkeys(config.out_neighbours, 1.0), accepts_direct=lambda body, sender: False
    ),
    lambda config: Say(config.all_settled(True)),
    lambda config: Say(1e200),
    lambda config: Say(1 / 0),
    lambda config: 5,
]


def describe(value):
    """Return a text with the exact types and bits of a value."""
    if isinstance(value, np.ndarray):
        layout = (value.dtype.str, value.shape, value.flags.writeable, value.flags.c_contiguous)
        return f"array{layout}{value.ravel()[:4].tolist()}"
    if isinstance(value, dict):
        return "{" + ", ".join(f"{key!r}: {describe(item)}" for key, item in value.items()) + "}"
    if isinstance(value, tuple | list):
        return f"{type(value).__name__}({', '.join(map(describe, value))})"
    return f"{type(value).__name__} {value!r}"


def spoil(value):
    """Change all that is mutable in a message. Nobody else may see that."""
    if isinstance(value, np.ndarray) and value.flags.writeable:
        value[...] = -1
    elif isinstance(value, dict | tuple | list):
        for item in value.values() if isinstance(value, dict) else value:
            spoil(item)
    if isinstance(value, dict | set | list):
        value.clear()
    elif isinstance(value, Offer):
        value.items.clear()


def draw_message(config, step, own, previous):
    """Return what an agent yields in a step. ``own`` is its generator of random numbers."""
    rules = config.rules
    common = random.Random(f"{rules['seed']}/{step}")  # all agents draw the same from this

    def draw_body():
        bodies = UNUSUAL_BODIES if own.random() < rules["unusual"] else ORDINARY_BODIES
        return own.choice(bodies)(own.random())

    if step == rules["mistake_step"] and own.random() < 0.6:
        return MISTAKES[rules["seed"] % len(MISTAKES)](config)
    say = Say(previous if own.random() < rules["repeats"] else draw_body())
    say.to = {j: draw_body() for j in config.out_neighbours if own.random() < rules["direct"]}
    say.record = own.choice(RECORDS)(own.random())
    if common.random() < rules["kinds"]:
        say.kind = common.choice(["a", "b"])
    if own.random() < rules["extras"]:
        say.accepts = lambda body, sender: True
    if own.random() < rules["extras"]:
        say.snapshot = step
    if own.random() < rules["steady"]:
        say.steady = own.randint(1, 2)
    return say


def describe_round(config, heard, reads_arrivals):
    seen = [type(heard).__name__, config.reachable, heard.broadcasts, heard.direct, heard.gone, heard.skipped]
    seen += [list(heard.messages), heard.arrivals if reads_arrivals else None]
    return describe(seen)


def drawn_function(config):
    """Send drawn messages, and return all that was heard."""
    rules = config.rules
    own = random.Random(f"{rules['seed']}/{config.agent}")
    last_step = own.randrange(ROUNDS) if own.random() < rules["early"] else math.inf
    log = []
    body = None
    step = 0
    done = False
    while step < last_step:
        if rules["settles"] and step > 2:
            # A condition that turns false again can fail the run, so only cases with mistakes have one.
            done = own.random() < step / 8 or (done and rules["mistake_step"] < 0)
            if config.all_settled(done):
                break
        if not rules["settles"] and step >= ROUNDS:
            break
        say = draw_message(config, step, own, body)
        heard = yield say
        step += 1 + heard.skipped
        log.append(describe_round(config, heard, rules["reads_arrivals"]))
        if isinstance(say, Say):
            body = say.body
            spoil([body, say.to, say.record])
        spoil([heard.broadcasts, heard.direct])
    for _ in range(2 if step < last_step else 0):
        heard = yield Say(math.inf if rules["unusual"] else 1.0)
        log.append(describe_round(config, heard, False))
    return log


def draw_graph(draw):
    count = draw.randint(2, 6)
    nodes = draw.choice([list(range(8, 14)), list("fbdace"), [(k % 2, k) for k in range(6)]])[:count]
    draw.shuffle(nodes)
    graph = nx.DiGraph() if draw.random() < 0.4 else nx.Graph()
    graph.add_nodes_from(nodes)
    if draw.random() < 0.8:
        nx.add_cycle(graph, nodes)
    graph.add_edges_from((i, j) for i in nodes for j in nodes if i != j and draw.random() < 0.25)
    for _, _, edge in graph.edges(data=True):
        edge["p"] = draw.choice([0, 0.5, 1])
        edge["lag"] = draw.choice([0, 0, 2, [0, 1]])
        edge["on"] = draw.choice([1, 0.5, [True, False]])
    return graph


def draw_links(draw):
    choices = {
        "loss": [0.0, 0.3, "p"],
        "delay": [1, [0, 3], "lag"],
        "up": [0.6, [True, True, False], "on"],
        "spare": [["a"]],
    }
    return {key: draw.choice(values) for key, values in choices.items() if draw.random() < 0.5}


def draw_case(seed):
    """Return the graph, the function and the other arguments of ``vicinal.run``, apart from the mode."""
    draw = random.Random(seed)
    graph = draw_graph(draw)
    links = draw_links(draw) if draw.random() < 0.5 else None
    rules = {
        "seed": seed,
        "unusual": draw.choice([0, 0.1, 0.6]),
        "direct": draw.choice([0, 0.1, 0.7]),
        "kinds": draw.choice([0, 0.3]),
        "extras": draw.choice([0, 0.03]),
        "early": draw.choice([0, 0, 0.4]),
        "settles": links is None and draw.random() < 0.4,
        "reads_arrivals": draw.random() < 0.5,
        "mistake_step": draw.randrange(ROUNDS) if draw.random() < 0.3 else -1,
        "repeats": 0.2,
        "steady": 0,
    }
    if not rules["settles"] and not rules["kinds"] and draw.random() < 0.5:
        rules |= {"repeats": 0.9, "steady": 0.1}
    return graph, drawn_function, {"rules": rules, "links": links, "seed": seed}


def read_table(folder, name):
    """Return the sorted rows of a run's Parquet files, without the columns that differ between runs."""
    # A run that takes some seconds and then fails leaves its rows in chunks.
    paths = [*Path(folder).rglob(f"{name}*.parquet"), *Path(folder).glob(f"{name}/part-*.parquet")]
    rows = [row for path in paths for row in pq.read_table(path).to_pylist()]
    return sorted(
        ({key: x for key, x in row.items() if key not in ("run", "time")} for row in rows), key=repr
    )


def observe_run(seed, folder, draw=draw_case, **mode):
    """Return all that a run of a seed's case shows, whether it ends or fails."""
    graph, function, options = draw(seed)
    try:
        result = vicinal.run(graph, function, out=folder, **options, **mode)
    except vicinal.RunFailed as error:
        shown = {"error": re.sub("0x[0-9a-f]+", "", str(error)).replace(str(folder), "")}
    else:
        shown = {"values": result.values, "numbers": repr(result.numbers), "notices": list(result.notices)}
        shown |= {name: getattr(result, name) for name in ("rounds", "sent_messages", "sent_bytes")}
    return shown | {"costs": read_table(folder, "costs"), "record": read_table(folder, "telemetry")}
