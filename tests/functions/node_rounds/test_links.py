"""The state of an interval's links, with messages that are carried by hand."""

import pytest

from vicinal._functions.node_rounds.links import Links
from vicinal._functions.node_rounds.terms import Terms

TERMS = Terms(10.0, 5.0, "load", "average", 1, 2)
LARGE = bytes(5000)


class End:
    """One end of a link, which keeps what it sends."""

    id = "i"

    def __init__(self, terms=TERMS, now=10.5, **options):
        self.outbox = []
        self.links = Links(self, ["j"], terms, turns=["load"], clock=lambda: now, measure=len, **options)
        self.link = self.links.all["j"]

    def send(self, to, body):
        self.outbox.append(body)

    def broadcast(self, body):
        self.outbox.append(body)

    def carry_to(self, other):
        """Deliver all that this end has sent, and return the kinds of these messages."""
        bodies, self.outbox = self.outbox, []
        for body in bodies:
            other.links.take("j", body)
        return [body[0] for body in bodies]


def test_a_small_step_is_repeated_at_the_first_ask():
    a, b = End(), End()
    a.links.send_step({"j": "small"})
    a.outbox.clear()
    b.links.ask("j")
    b.carry_to(a)
    assert a.carry_to(b) == ["step"]
    assert b.links.finish_step() == {"j": "small"}


def test_a_large_step_that_is_slow_is_not_sent_again():
    a, b = End(), End()
    a.links.send_step({"j": LARGE})
    for _ in range(3):
        b.links.ask("j")
    b.carry_to(a)
    assert a.carry_to(b) == ["step", "offer", "offer", "offer"]
    assert b.carry_to(a) == []


def test_a_large_step_is_sent_once_more_for_each_loss():
    a, b = End(), End()
    a.links.send_step({"j": LARGE})
    for _ in range(2):
        a.outbox.clear()
        for _ in range(3):
            b.links.ask("j")
        b.carry_to(a)
        a.carry_to(b)
        assert b.carry_to(a) == ["want"] * 3
        assert len(a.outbox) == 1
    a.carry_to(b)
    assert b.links.finish_step() == {"j": LARGE}


def test_the_broadcast_of_a_node_that_does_not_list_the_agent_is_no_answer():
    a, b = End(), End()
    a.links.step = 1
    a.links.send_step({"j": "for the others"}, are_equal=True)
    a.carry_to(b)
    assert not b.link.has_answered
    assert not b.link.is_silent()


def test_a_neighbour_learns_that_the_agent_has_given_up():
    a, b = End(), End()
    a.links.give_up()
    a.carry_to(b)
    assert "later interval" in b.link.departure
    assert b.link.mismatch is None


@pytest.mark.parametrize(
    ("now", "blames_clock"), [(10.5, True), (15.5, False)], ids=["in time", "after a pause"]
)
def test_an_ask_for_a_later_interval_shows_a_wrong_clock_only_to_an_agent_that_is_not_late(now, blames_clock):
    later, b = End(TERMS._replace(start=15.0)), End(now=now)
    later.links.ask("j")
    later.carry_to(b)
    assert ("clock" in (b.link.mismatch or b.link.departure)) == blames_clock


@pytest.mark.parametrize(("idle_since", "was_skipped"), [(1.0, True), (6.0, False)])
def test_an_ask_shows_a_skipped_interval_only_if_that_began_between_two_calls(idle_since, was_skipped):
    earlier, b = End(TERMS._replace(start=5.0)), End(idle_since=idle_since)
    earlier.links.ask("j")
    earlier.carry_to(b)
    assert b.link.was_skipped == was_skipped
    assert b.link.is_silent() != was_skipped
