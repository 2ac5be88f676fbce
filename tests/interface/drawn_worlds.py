"""Draw a world and its controllers from a seed. Both change what they have given or got."""

import math
import random
from functools import partial

import networkx as nx
import numpy as np

from tests.interface.drawn_functions import (
    ORDINARY_BODIES,
    RECORDS,
    UNUSUAL_BODIES,
    describe,
    describe_round,
    draw_graph,
    draw_links,
    draw_message,
    spoil,
)
from vicinal import Say
from vicinal.node.protocol import together

STEPS = 6
LONG_BODIES = [lambda x: [x] * 40, lambda x: {"scan": tuple(range(-9, 300))}]
# Each is refused, or makes the infinity after it a sign of divergence.
BAD_BODIES = [
    math.nan,
    object(),
    [np.array([math.nan], np.float32)],
    {"x": "\ud800"},
    np.zeros(140_000),
    1e200,
    np.array([2e12], np.float32),
]
WORLD_MISTAKES = [
    lambda say: Say(to=dict(list(say.to.items())[1:])),
    lambda say: Say(1.0, say.to),
    lambda say: Say(to=say.to, record={"steps": 1}),
    lambda say: Say(to=say.to, record=[1]),
    lambda say: 1 / 0,
]


def draw_body(rules, step, own, role):
    """Return an action or a reading, according to the ``role``."""
    if rules["bad_role"] == role and step == rules["bad_step"] and own.random() < 0.6:
        return own.choice(BAD_BODIES)
    if rules["bad_role"] in ("action", "reading") and step == rules["bad_step"] + 1 and own.random() < 0.5:
        return math.inf
    bodies = UNUSUAL_BODIES if own.random() < rules[f"unusual_{role}"] else ORDINARY_BODIES + LONG_BODIES
    return own.choice(bodies)(own.random())


def drawn_world(config):
    """Give drawn readings. Let one of them tell which actions have come."""
    rules = config.rules
    own = random.Random(f"{rules['seed']}/world")
    actions = None
    for step in range(STEPS + 2):
        readings = {i: draw_body(rules, step, own, "reading") for i in reversed(config.agents)}
        readings[config.agents[0]] = (ascii(describe(actions)), readings[config.agents[0]])
        say = Say(to=readings, record=own.choice(RECORDS)(own.random()))
        if rules["bad_role"] == "world" and step == rules["bad_step"]:
            say = own.choice(WORLD_MISTAKES)(say)
        spoil(actions)
        actions = yield say
        if rules["bad_step"] != step:
            spoil([readings, say.record])


def act_directly(act):
    return (yield from act())


def forward(act, log):
    """Stand between ``act`` and the loop, and log what it hears."""
    protocol = act()
    heard = None
    while True:
        try:
            heard = yield protocol.send(heard)
        except StopIteration as stop:
            return stop.value
        log.append(describe([heard.messages, heard.direct, heard.skipped]))


def count_rounds(resume):
    while True:
        yield Say(1)


def act_while_gossiping(act):
    """Send the action with a message of the agent's own, and only then await the reading."""
    protocol = act()
    next(protocol)
    yield Say(0.5)
    return (yield from protocol)


def forget_yield_from(act):
    act()
    yield Say()


def forget_one_of_two(act):
    act()
    yield from act()


def act_twice(act):
    next(act())
    yield from act()


def gossip_instead(act):
    yield Say(1.0)


def record_a_list(act):
    yield from act(record=[1])


ACTING_MISTAKES = [forget_yield_from, forget_one_of_two, act_twice, gossip_instead, record_a_list]


def choose_way_to_act(rules, step, own, common, log):
    """Return a protocol that is given ``act``. All agents must use the same kinds of message."""
    shared_draw = common.random()
    if rules["bad_role"] == "act" and step == rules["bad_step"] and own.random() < 0.6:
        return common.choice(ACTING_MISTAKES)
    if shared_draw < rules["wrappers"] / 2:
        return lambda act: together(lambda resume: act(), count_rounds)
    if shared_draw < rules["wrappers"]:
        return act_while_gossiping
    return partial(forward, log=log) if own.random() < rules["wrappers"] else act_directly


def drawn_controller(config):
    """Gossip and act in drawn ways, and return all that was heard and read."""
    rules = config.rules
    own = random.Random(f"{rules['seed']}/{config.agent}")
    common = random.Random(rules["seed"])
    log = [describe(config.world.reading)]
    for step in range(STEPS):
        if rules["bad_role"] == "return" and step == rules["bad_step"] and own.random() < 0.6:
            break
        for turn in range(common.choice([0, 1, 1, 3])):
            say = draw_message(config, 3 * step + turn, own, None)
            heard = yield say
            log.append(describe_round(config, heard, rules["reads_arrivals"]))
            spoil([heard.broadcasts, heard.direct])
        if rules["settles"] and common.random() < 0.5:
            while not config.all_settled(own.random() < 0.9, phase=step):
                log.append(describe_round(config, (yield Say(step)), False))
        if rules["settles"] and step > STEPS - 3:
            config.all_settled(False)  # so that the actions carry the rule
        action = draw_body(rules, step, own, "action")
        record = own.choice(RECORDS)(own.random())
        act = partial(config.world.act, action, record=record)
        reading = yield from choose_way_to_act(rules, step, own, common, log)(act)
        log.append(describe([reading, reading is config.world.reading, action]))
        spoil([reading, record] if step == rules["bad_step"] else [reading, record, action])
    return log


def draw_world_case(seed):
    """Return the graph, the function and the other arguments of ``vicinal.run``, apart from the mode."""
    draw = random.Random(seed)
    graph = draw_graph(draw)
    links = draw_links(draw) if draw.random() < 0.5 else None
    if links is not None and draw.random() < 0.8:  # without this, `together` is refused
        links["spare"] = ["a", "<act>+", "<read>+"]
    rules = {
        "seed": seed,
        "unusual": draw.choice([0, 0.1]),
        "unusual_action": draw.choice([0, 0, 0.1]),
        "unusual_reading": draw.choice([0, 0, 0.1]),
        "direct": draw.choice([0, 0.3]),
        "kinds": draw.choice([0, 0.3]),
        "extras": draw.choice([0, 0.03]),
        "steady": draw.choice([0, 0.1]),
        "wrappers": draw.choice([0, 0.2]),
        "settles": links is None and nx.is_strongly_connected(graph.to_directed()) and draw.random() < 0.5,
        "reads_arrivals": draw.random() < 0.5,
        "mistake_step": draw.randrange(3 * STEPS) if draw.random() < 0.2 else -1,
        "bad_role": draw.choice(["action", "reading", "world", "act", "act", "return", *[None] * 9]),
        "bad_step": draw.randrange(STEPS),
        "repeats": 0,
    }
    return graph, drawn_controller, {"world": drawn_world, "rules": rules, "links": links, "seed": seed}
