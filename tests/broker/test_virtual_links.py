"""Test the links of the virtual network with delays that leave nothing to chance."""

import random

import pytest

from vicinal.broker._faults.link_queues import LinkQueues
from vicinal.broker._faults.virtual_links import FaultyLinks, LinkFaultRates, LinkOutage


def delays(links, src, dst, now):
    return list(links(random.Random(0), src, dst, "topic", now))


def test_a_message_waits_for_the_earlier_ones_on_its_own_link():
    queues = LinkQueues(10.0, {("b", "a"): 5.0})
    messages = [("a", "b", 30, 100.0), ("a", "b", 20, 101.0), ("b", "a", 10, 101.0), ("a", "b", 10, 200.0)]
    assert [queues.enqueue(*message) for message in messages] == [3, 2 + 2, 2, 1]
    assert LinkQueues(None, {}).enqueue("a", "b", 30, 100.0) == 0


def test_each_of_several_outages_blocks_its_own_links_for_its_own_time():
    outages = [LinkOutage(1, 3, {("a", "b"), ("a", "a")}), LinkOutage(5, 7, side={"a": 0})]
    links = FaultyLinks(LinkFaultRates(), barriers=outages)
    blocked = {dst: [now for now in range(9) if not delays(links, "a", dst, now)] for dst in "abc"}
    assert blocked == {"a": [], "b": [1, 2, 5, 6], "c": [5, 6]}


def test_a_slow_sender_multiplies_the_whole_delay():
    links = FaultyLinks(LinkFaultRates(delay=(5, 5)), slow={"a": 3, "b": 7}, until=10, base=(2, 2))
    assert [delays(links, "a", "b", now) for now in (9, 10)] == [[3 * (2 + 5)], [3 * 2]]
    assert links.slowest == 7 * 2


def test_a_link_keeps_the_rates_that_it_does_not_override():
    assert LinkFaultRates(0.1, 0.2).with_overrides(loss=0.0, duplicate=None) == LinkFaultRates(0.0, 0.2)


@pytest.mark.parametrize("delay", [None, (0.0, 0.0)])
def test_rates_of_zero_do_not_change_the_run_of_a_seed(delay):
    rng = random.Random(0)
    LinkFaultRates(delay=delay).sample_delays(rng)
    assert rng.random() == random.Random(0).random()


@pytest.mark.parametrize(("rate", "delay"), [(1e-9, 2), (1.0, 2 + 5)])
def test_a_message_is_held_back_at_the_rate_of_reordering(rate, delay):
    assert LinkFaultRates(reorder=rate).sample_delays(random.Random(0), (2, 2), (5, 5)) == [delay]
