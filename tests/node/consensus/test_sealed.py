"""Tests of commit and reveal: all agents learn the same values and identify the same cheaters."""

import hashlib

import networkx as nx
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.harness.network import Network, parts_of
from tests.node.instances import in_neighbours, random_graph
from tests.node.stepping import feed
from vicinal.node.consensus.sealed import derive_secret, seal, sealed, surveyed
from vicinal.node.consensus.survey import survey
from vicinal.node.protocol import Heard, lockstep

LAWS = settings(deadline=None, max_examples=30, derandomize=True)
graphs = st.builds(random_graph, n=st.integers(2, 12), seed=st.integers(0, 999), directed=st.booleans())
leaves = (
    st.none()
    | st.booleans()
    | st.integers(-9, 9)
    | st.floats(allow_nan=False, allow_infinity=False)
    | st.text(max_size=3)
)
plain = st.recursive(leaves, lambda inner: st.lists(inner, max_size=3).map(tuple), max_leaves=5)
RING = nx.relabel_nodes(nx.cycle_graph(5), dict(enumerate("abcde"))).to_directed()


def agent(me, value):
    routes = yield from survey(me)
    return (yield from sealed(me, value, routes.agents, routes.diameter, derive_secret(1, me), "run/0"))


def build_commit_protocols(graph, values, **more):
    """Build each agent's commit-and-reveal protocol. The agents are given all ids, so they skip network
    discovery.

    With N agents, each phase lasts N - 1 rounds. This gives a cheater's conflicting messages time to reach
    the other agents.
    """
    ids, far = tuple(sorted(graph)), len(graph) - 1
    return {i: sealed(i, values[i], ids, far, derive_secret(1, i), "run/0", **more) for i in ids}


def run_tampered(graph, protocols, change):
    """Run the agents' protocols round by round, and let the function ``change`` alter messages in transit.

    ``change(src, dst, kind, round, said)`` returns the message to deliver. ``said`` maps each agent to its
    original message of that round.
    """
    says, round_ = {i: next(p) for i, p in protocols.items()}, 0
    while True:
        said = {i: say.body for i, say in says.items()}
        heard = {
            i: Heard({j: change(j, i, says[j].kind, round_, said) for j in sorted(graph[i])})
            for i in protocols
        }
        assert all(say.accepts(body, j) for i, say in says.items() for j, body in heard[i].messages.items())
        following, results = {}, {}
        for i, protocol in protocols.items():
            try:
                following[i] = protocol.send(heard[i])
            except StopIteration as stop:
                results[i] = stop.value
        if results:
            assert not following
            return results
        says, round_ = following, round_ + 1


@pytest.mark.extended("tries many random examples")
@LAWS
@given(data=st.data(), graph=graphs)
def test_all_learn_the_same_values_bit_for_bit(data, graph):
    values = {i: data.draw(plain) for i in sorted(graph)}
    found = lockstep.run({i: agent(i, values[i]) for i in graph}, in_neighbours(graph)).results
    assert {repr(opened.values) for opened in found.values()} == {repr(values)}
    assert not any(opened.broken for opened in found.values())


@pytest.mark.extended("tries many random examples")
@LAWS
@given(data=st.data(), graph=graphs)
def test_commitments_sent_during_discovery_are_binding(data, graph):
    values = {i: data.draw(plain) for i in sorted(graph)}

    def both(me):
        routes, opening = yield from surveyed(me, values[me], derive_secret(1, me), "run/0")
        return routes.diameter, (yield from opening)

    said = []

    def observe(k, says):
        said.extend(say.kind for say in says.values())

    ended = lockstep.run({i: both(i) for i in graph}, in_neighbours(graph), observe)
    (diameter,) = {far for far, _ in ended.results.values()}
    assert {repr(opened.values) for _, opened in ended.results.values()} == {repr(values)}
    assert ended.rounds == 3 * diameter + 2
    assert set(said) <= {"survey+sealing", "opening"}


def test_no_value_is_revealed_before_everybody_has_committed():
    said = []
    protocols = build_commit_protocols(RING, dict.fromkeys(RING, "in the clear"))
    lockstep.run(
        protocols, in_neighbours(RING), lambda k, says: said.append(repr([s.body for s in says.values()]))
    )
    assert ["in the clear" in text for text in said[:5]] == [False] * 4 + [True]


def test_commitment_reveals_nothing_without_its_secret():
    nonce = hashlib.sha256(b"").digest()
    assert seal("a", "run/0", nonce, 1) != seal("a", "run/0", hashlib.sha256(b"1").digest(), 1)
    assert len({seal("a", "run/0", nonce, value) for value in (1, 1.0, True, "1", (1,))}) == 5


def test_observing_one_exchange_does_not_open_later_commitments():
    """Test that agents produce different commitments to the same values when commit-and-reveal is repeated
    after an agent has lost its state.
    """
    said = {}

    def life(config, resume=None):
        routes = yield from survey(config.agent)
        secret, context = derive_secret(1, config.agent), config.context("votes")
        exchange = sealed(config.agent, "yes", routes.agents, 4, secret, context)
        say = next(exchange)
        said.setdefault(config.agent, {})[config.epoch] = say.body
        while True:
            heard = yield say
            try:
                say = exchange.send(heard)
            except StopIteration as stop:
                return stop.value

    net = Network(parts_of(list(RING.edges), directed=True), life, durable=False)
    net.run_until(lambda: net.agents["a"].round == 12)  # some values have been revealed by now
    net.kill("a", down=1.0)
    net.run(limit=100.0)
    assert {repr(agent.result.values) for agent in net.agents.values()} == {
        repr(dict.fromkeys("abcde", "yes"))
    }
    for epochs in said.values():
        assert set(epochs) == {0, 1}
        assert epochs[0] != epochs[1]


def without_an_opening(src, dst, kind, round_, said):
    body = said[src]
    return () if (src, kind, round_) == ("a", "opening", 4) else body


def another_value(src, dst, kind, round_, said):
    return ("a", bytes(32), 7) if (src, kind, round_) == ("a", "opening", 4) else said[src]


def two_commitments(src, dst, kind, round_, said):
    return ("a", bytes(32)) if (src, dst, kind, round_) == ("a", "b", "sealing", 0) else said[src]


def two_openings(src, dst, kind, round_, said):
    return ("a", bytes(32), 7) if (src, dst, kind, round_) == ("a", "b", "opening", 4) else said[src]


def send_second_commitment(src, dst, kind, round_, said):
    """Make agent a send a second commitment after it has seen all the others."""
    late = ("a", bytes(32)) if (src, kind, round_) == ("a", "sealing", 2) else ()
    return (*said[src], *late)


@pytest.mark.parametrize(
    ("change", "fault"),
    [
        (without_an_opening, "did not open its commitment"),
        (another_value, "opened another value than it had committed to"),
        (two_commitments, "committed to different values towards different neighbours"),
        (two_openings, "opened its commitment differently towards different neighbours"),
    ],
)
def test_all_agents_name_the_one_that_breaks_its_commitment(change, fault):
    results = run_tampered(RING, build_commit_protocols(RING, dict.fromkeys(RING, 1)), change)
    for i, opened in results.items():
        if i != "a":
            assert opened.broken == {"a": fault}
            assert opened.values == dict.fromkeys("bcde", 1)


def test_value_cannot_be_changed_after_committing():
    results = run_tampered(RING, build_commit_protocols(RING, dict.fromkeys(RING, 1)), send_second_commitment)
    assert all(opened.values == dict.fromkeys("abcde", 1) for opened in results.values())


def test_a_copied_commitment_opens_nothing():
    """Test that an agent is caught if it passes off a neighbour's commitment and revealed value as its own.

    Copying would otherwise let the agent match a value without knowing it.
    """

    def copycat(src, dst, kind, round_, said):
        return ("b", *said["a"][1:]) if src == "b" and round_ in (0, 4) else said[src]

    results = run_tampered(
        RING, build_commit_protocols(RING, dict(zip("abcde", range(5), strict=True))), copycat
    )
    for i in "acde":
        assert results[i].broken == {"b": "opened another value than it had committed to"}


def test_malformed_value_is_reported_and_rejected():
    values = {**dict.fromkeys(RING, 1), "c": 99}
    found = lockstep.run(
        build_commit_protocols(RING, values, accepts=lambda v: v in (0, 1)), in_neighbours(RING)
    ).results
    assert {tuple(o.broken.items()) for o in found.values()} == {
        (("c", "committed to 99, which is no well-formed value"),)
    }


def test_values_that_cannot_be_committed_to_are_refused():
    with pytest.raises(TypeError, match="expected None, a bool"):
        next(sealed("a", [1], ("a",), 0, "secret", "run/0"))


def test_an_agent_that_opens_a_value_without_a_commitment_is_named():
    def without_a_commitment(src, dst, kind, round_, said):
        return () if (src, round_) == ("a", 0) else said[src]

    results = run_tampered(RING, build_commit_protocols(RING, dict.fromkeys(RING, 1)), without_a_commitment)
    assert [list(results[i].broken) for i in "bcde"] == [["a"]] * 4


def test_the_proof_of_two_commitments_is_forwarded_once():
    protocol = build_commit_protocols(RING, dict.fromkeys(RING, 1))["b"]
    second = Heard({"c": ("a", b"2" * 32)})
    says = feed(protocol, Heard({"a": ("a", b"1" * 32)}), second, second)
    assert [say.body for say in says[1:]] == [("a", b"1" * 32), ("a", b"2" * 32), ()]
