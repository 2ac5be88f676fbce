"""Test the number format, the partners and the waves of masked sums."""

import itertools
import math
import sys
from dataclasses import replace

import networkx as nx
import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.harness.network import parts_of
from tests.node.stepping import trace
from vicinal.node._privacy.keyring import MASKED_SUMS, count_partners_per_side, draw_keyrings
from vicinal.node._privacy.keys import SecretKey
from vicinal.node._privacy.masks import Masks, decode_slots
from vicinal.node.consensus._masked_tree import choose_partners, elect_masked_tree
from vicinal.node.consensus._primitives.finite import run_tree_sum
from vicinal.node.consensus._tree_aggregation import TreeAggregation, aggregate_over_tree
from vicinal.node.protocol import lockstep
from vicinal.node.protocol.errors import AgentError, ComponentTooSmall

EXACT = st.just(0.0) | st.floats(1e-20, 1e30) | st.floats(-1e30, -1e-20)


def path_of(agents, present=None, **privacy):
    """Return the configurations of the agents ``present`` on a path, with keys for all ``agents``."""
    rules, names = {MASKED_SUMS: {"colluders": 7, **privacy}}, [f"a{k:03}" for k in range(agents)]
    keyrings = draw_keyrings(names, rules[MASKED_SUMS])
    configs = parts_of(nx.path_graph(names if present is None else [names[k] for k in present]), rules=rules)
    return {i: replace(config, keyring=keyrings[i]) for i, config in configs.items()}


def run_wave(configs, waves):
    """Return each agent's reply to one masked wave, or its ``FloatingPointError``."""

    def protocol(config, wave):
        tree = yield from elect_masked_tree(config)
        try:
            return (yield from aggregate_over_tree(tree, wave))
        except FloatingPointError as error:
            return error

    protocols = {i: protocol(config, wave) for (i, config), wave in zip(configs.items(), waves, strict=True)}
    return list(
        lockstep.run(protocols, {i: config.in_neighbours for i, config in configs.items()}).results.values()
    )


def ones(count):
    return [TreeAggregation([np.ones(1)])] * count


@settings(max_examples=30, deadline=None)
@given(st.lists(st.tuples(EXACT, EXACT, EXACT), min_size=3, max_size=5))
def test_totals_are_correctly_rounded_and_no_carry_crosses_a_slot(terms):
    for (total,), _ in run_wave(path_of(len(terms)), [TreeAggregation([np.array(term)]) for term in terms]):
        assert total.tolist() == [math.fsum(column) for column in zip(*terms, strict=True)]


@pytest.mark.parametrize("number", [2.0**107, -math.inf, math.nan])
def test_a_number_out_of_range_raises_at_all_agents(number):
    replies = run_wave(path_of(3), [*ones(2), TreeAggregation([np.array([number])])])
    assert [type(reply) for reply in replies] == [FloatingPointError] * 3


def test_maxima_become_sums_or_comparisons_with_their_threshold():
    maxima = [(0.5, 0.0), (0.5, 2.0), (0.5, 0.0)]
    assert run_wave(path_of(3), [TreeAggregation((), x) for x in maxima])[0][1] == [1.5, 2.0]
    compared = run_wave(path_of(3), [TreeAggregation((), x, threshold=1.0) for x in maxima])
    assert compared[0][1] == [0.0, sys.float_info.max]
    with pytest.raises(ValueError, match="negative"):
        run_wave(path_of(3), [TreeAggregation((), [-1.0])] * 3)


def test_a_wrong_key_is_detected():
    configs = path_of(4)
    configs["a002"].keyring["secret"] = SecretKey.generate().to_hex()
    with pytest.raises(AgentError, match="masks do not cancel"):
        run_wave(configs, ones(4))


def test_masks_cancel_without_absent_agents_unless_too_few_remain():
    # The gap spans two words of the bitmap, and is as wide as min_participants allows.
    present = [*range(46), *range(52, 60)]
    parts = path_of(60, present, min_participants=54)
    assert {total[0] for (total,), _ in run_wave(parts, ones(54))} == {54}
    with pytest.raises(ComponentTooSmall, match=r"3 take part, and privacy\.min_participants is 4"):
        run_wave(path_of(4, range(3)), ones(3))


@pytest.mark.parametrize(("agents", "colluders"), [*itertools.product([3, 4, 9, 14], [1, 2, 3, 7])])
def test_no_group_of_colluders_disconnects_the_partners(agents, colluders):
    per_side = count_partners_per_side({"colluders": colluders})
    graph = nx.DiGraph({k: choose_partners(k, range(agents), per_side) for k in range(agents)})
    assert nx.reciprocity(graph) == 1
    assert nx.node_connectivity(graph.to_undirected()) >= min(colluders + 1, agents - 1)


@pytest.mark.parametrize("pooled", [7, 8])
def test_a_term_is_readable_only_with_the_keys_of_all_partners(pooled):
    keys = [(bytes([k]) * 32, 1 if k % 2 else -1) for k in range(8)]
    hidden = Masks(keys, 1).hide(np.array([math.pi]))
    opposite = Masks([(key, -sign) for key, sign in keys[:pooled]], 1).hide(np.zeros(1))
    assert (decode_slots(Masks.add(hidden, opposite), 2)[0] == math.pi) == (pooled == 8)


def test_every_sum_and_every_reply_changes_the_mask():
    def hide_after(*replies):
        masks = Masks([(bytes(32), 1)], 3)
        for reply in replies:
            masks.hide(np.zeros(1))
            if reply:
                masks.advance(reply)
        return masks.hide(np.zeros(1))

    assert (
        len({hide_after(), hide_after(None), hide_after(b"1"), hide_after(b"2"), hide_after(b"1", b"1")}) == 5
    )


def test_a_masked_tree_sum_sends_no_readable_term_and_counts_all_its_rounds():
    configs = path_of(3)
    graph = {i: config.in_neighbours for i, config in configs.items()}
    results, rounds = trace(graph, lambda i: run_tree_sum(configs[i], (2.5,), 3, 2))
    assert {(result.value, result.rounds) for result in results.values()} == {((7.5,), len(rounds))}
    leaf, parent = rounds[-4]["a002"], rounds[-4]["a001"]
    term = leaf.to["a001"]
    assert decode_slots(term, 1)[0] != 2.5
    assert leaf.snapshot is None
    assert not parent.accepts_direct(term[1:], "a002")
    assert not parent.accepts_direct(tuple(term), "a002")


def test_every_agent_advances_its_masks_by_the_reply_of_a_wave(monkeypatch):
    replies = []
    monkeypatch.setattr(Masks, "advance", lambda masks, reply: replies.append(reply))
    run_wave(path_of(3), ones(3))
    assert replies.count(np.array([3.0]).tobytes()) == 3


def test_a_maximum_that_equals_its_threshold_does_not_exceed_it():
    assert run_wave(path_of(3), [TreeAggregation((), [0.0], threshold=0.0)] * 3)[0][1] == [0.0]


@pytest.mark.parametrize(("agents", "present", "least"), [(3, 2, 2), (5, 3, 4)])
def test_at_least_three_and_at_least_the_stated_number_must_take_part(agents, present, least):
    with pytest.raises(ComponentTooSmall):
        run_wave(path_of(agents, range(present), min_participants=least), ones(present))


@pytest.mark.parametrize(("agents", "change"), [(4, {"agents": 3}), (3, {"position": 3})])
def test_a_keyring_for_another_ring_is_detected_in_the_election(agents, change):
    configs = path_of(agents)
    configs["a000"].keyring.update(change)
    with pytest.raises(AgentError, match="who has which key"):
        run_wave(configs, ones(agents))


def test_one_entry_out_of_range_voids_the_whole_term():
    masks = Masks([], 1)
    assert masks.reveal(masks.hide(np.array([1.0, -(2.0**107)]))) is None


def test_a_keyring_holds_the_key_of_every_agent_that_can_become_a_partner():
    keyrings = list(draw_keyrings("abcdefghi", {"colluders": 1, "min_participants": 7}).values())
    public = [SecretKey.from_hex(keyring["secret"]).public for keyring in keyrings]
    for present in itertools.combinations(range(9), 7):
        keyring = keyrings[present[0]]
        for partner in choose_partners(present[0], present, 1):
            assert keyring["public"][(partner - keyring["first"]) % 9] == public[partner]


def test_a_secret_key_is_read_from_its_own_format_only():
    secret = SecretKey.generate()
    assert SecretKey.from_pem(secret.to_pem()).public == secret.public
    with pytest.raises(ValueError, match="PEM"):
        SecretKey.from_pem(secret.public.encode())
