"""Test which events the diagram of a failure shows, on traces that are made by hand."""

import pytest

from tests.explore.test_step_kinds import encode
from vicinal._explore.reporting import events, folding
from vicinal._explore.reporting import trace as trace_module
from vicinal._explore.reporting.cause import Cause
from vicinal._explore.reporting.diagram import draw_diagram
from vicinal._explore.reporting.events import DELIVERED, LOST, TraceEvent, shorten
from vicinal._explore.reporting.trace import Trace

NOTES = ("crash", "restart", "return", "drift")


def summarise(story, rows, until=None):
    """Trace one word each second, and return the rows of the summary.

    A word is one of ``NOTES`` or a message. ``-x`` is lost, and ``x+3`` has taken three seconds.
    """
    trace = Trace()
    for time, word in enumerate(story.split()):
        text, _, delay = word.lstrip("-").partition("+")
        if word in NOTES:
            trace.add(time, word, "a", None, word)
        else:
            trace.add(
                time, LOST if word[0] == "-" else DELIVERED, "b", "a", text, time - float(delay or 0.02)
            )
    return ", ".join(
        f"[{event.text.split()[0]}]" if event.kind == "omitted" else event.text.replace(".000", "")
        for event in trace.summarise(rows, time, until and Cause(until, "a", "!"))
    )


@pytest.mark.parametrize(
    ("story", "rows", "shown"),
    [
        ("a b c", 3, "a, b, c"),
        ("a b c d e", 2, "a, b, [1], d, e"),
        ("a b c crash d e f g", 2, "a, b, c, crash, d, [1], f, g"),
        ("crash a b restart c return d e", 1, "crash, [2], restart, [3], e"),
        ("a b c d e f crash g h i j k l m n", 4, "a, [2], d, e, f, crash, g, [3], k, l, m, n"),
        ("a b b b b", 2, "a, b (3 times until 3), b"),
        ("a b a b c", 5, "a, b, a, b, c"),
        ("a a crash a a b", 5, "a (2 times until 1), crash, a (2 times until 4), b"),
        ("a a a a crash b", 3, "a (4 times until 3), crash, b"),
        ("-x1 -x2 -x1 x1 x2 z", 5, "x1 (and 2 similar until 2), x1, x2, z"),
        ("a -b c d+2 e f", 1, "[1], b, [1], d (sent at 1), [1], f"),
        ("a -b -b c", 2, "a, b (2 times until 2), c"),
    ],
)
def test_a_summary_has_the_faults_the_disturbed_messages_and_the_last_events(story, rows, shown):
    assert summarise(story, rows) == shown


@pytest.mark.parametrize(
    ("story", "until", "shown"),
    [
        ("a b c crash d crash e f g h i j", 2, "a, b, c, !, [9]"),
        ("a b c d e f g h i j -k l", 9, "a, b, [6], i, j, !, [2]"),
        ("a b c d e -f -g h i j k l", 5, "a, b, [3], f, !, [6]"),
    ],
    ids=["among the first", "among the last", "forgotten"],
)
def test_a_summary_ends_at_the_cause_if_the_events_of_that_time_are_kept(story, until, shown, monkeypatch):
    monkeypatch.setattr(trace_module, "KEPT_EVENTS", 4)
    assert summarise(story, 2, until) == shown


@pytest.mark.parametrize(
    ("story", "shown"),
    [
        ("-beat -beat -beat crash z", "beat, beat, beat, crash, z"),
        ("-beat -beat z", "beat, beat, z"),
        ("-beat -beat -beat -ask -ask -vote z", "[3], ask (and 1 similar), [1], vote, z"),
        ("x x x aa+3 bb+1 cc+2 dd+1 z", "[3], aa (sent at 0), [1], cc (sent at 3), [1], z"),
        ("x aa+1 -bb -cc z", "x, aa (sent at 0), bb, cc, z"),
        ("x aa+1 -bb -bb z", "x, aa (sent at 0), bb, bb, z"),
    ],
)
def test_of_many_disturbed_messages_the_rarest_losses_and_longest_delays_are_shown(story, shown, monkeypatch):
    monkeypatch.setattr(folding, "_DISTURBED_ROWS", 2)
    assert summarise(story, 1) == shown


def test_losses_are_kept_up_to_a_limit_which_each_fault_renews(monkeypatch):
    monkeypatch.setattr(trace_module, "KEPT_EVENTS", 3)
    monkeypatch.setattr(trace_module, "_KEPT_DISTURBED_AFTER_FAULT", 1)
    assert (
        summarise("crash -a -b -c -d restart -e -f -g -h z", 1) == "crash, a, b, c, [1], restart, e, [3], z"
    )


def test_only_the_first_faults_are_kept_and_drift_does_not_count(monkeypatch):
    """The third crash is shown only as a neighbour of the second."""
    monkeypatch.setattr(trace_module, "_SHOWN_FAULTS", 2)
    assert (
        summarise("drift drift crash crash crash crash z", 1) == "drift, drift, crash, crash, crash, [1], z"
    )


@pytest.mark.parametrize(
    ("story", "rows", "shown"),
    [
        ("a b c d e f crash g", 7, "[4], e, f, crash, g"),
        ("a b c d e f crash g", 8, "a, b, c, d, e, f, crash, g"),
        ("a b c d e f g h", 7, "a, b, c, d, e, f, g, h"),
        ("a b c -d e f crash g", 7, "[1], b, c, d, e, f, crash, g"),
        ("a b write x x x x crash g", 7, "[2], write, x (4 times until 6), crash, g"),
    ],
    ids=["a fault", "all fit", "no fault", "an earlier loss", "folded rows"],
)
def test_few_rows_precede_the_first_fault(story, rows, shown, monkeypatch):
    for module in (trace_module, folding):
        monkeypatch.setattr(module, "LEADING_ROWS", 2)
    assert summarise(story, rows) == shown


def test_a_datagram_shows_its_port_and_its_remark():
    trace = Trace()
    trace.add(0, DELIVERED, "b", "a", encode(("ask", 1, 7000, b"hello"), "udp"), remark="waits")
    assert [event.text for event in trace.last_events(1)] == ["'ask' to port 7000, hello (waits)"]


def test_a_text_is_cut_only_if_it_exceeds_the_width():
    assert [shorten("abcdefg", width) for width in (7, 6)] == ["abcdefg", "abc..."]


def test_an_agent_with_an_unusable_name_does_not_take_that_of_another():
    diagram = draw_diagram([TraceEvent(0, DELIVERED, "end", "agent0", "x")], ["end", "agent0"], {})
    handles = [line.split()[1] for line in diagram.splitlines() if "participant" in line]
    assert len(set(handles)) == 2
    assert f"{handles[1]}->>{handles[0]}:" in diagram


def test_a_large_message_is_described_only_for_a_diagram_and_only_once(monkeypatch):
    described = []
    monkeypatch.setattr(events, "describe_body", lambda message: described.append(message) or "long")
    trace = Trace()
    for time in range(3):
        trace.add(time, DELIVERED, "b", "a", encode([time, "x" * 20_000]))
    assert described == []
    assert trace.last_events(1) == trace.last_events(1) == [TraceEvent(2, DELIVERED, "b", "a", "long")]
    assert [message.body[0] for message in described] == [2]


def test_an_old_large_message_keeps_its_text_if_it_is_lost_or_precedes_a_fault(monkeypatch):
    monkeypatch.setattr(trace_module, "_KEPT_LARGE_BYTES", 50_000)
    trace = Trace()
    for time in range(9):
        trace.add(time, LOST if time == 2 else DELIVERED, "b", "a", encode([time, "x" * 20_000]))
        if time == 5:
            trace.add(time, "crash", "a", None, "for 1 s")
    texts = [event.text for event in trace.last_events(10) if event.sender]
    assert [text[:2] for text in texts] == ["20", "20", "(2", "20", "(4", "(5", "20", "(7", "(8"]
    assert len(set(texts)) == len(texts)  # or else different messages would share a row


def test_two_runs_differ_first_at_a_large_message_with_other_contents():
    one, other = Trace(), Trace()
    for trace, word in ((one, "x"), (other, "y")):
        trace.add(0, DELIVERED, "b", "a", encode("same" * 5000))
        trace.add(1, DELIVERED, "b", "a", encode(word * 20_000))
    assert [event.text[:3] for event in one.first_difference(other)] == ["'xx", "'yy"]
