"""Test that an agent's message counters are summed across its restarts."""

import pytest

from vicinal import run
from vicinal._results.record.recording.counters import IncarnationCounters


def account(life, *, sent=0, rejected=None, first=None, heard=None, **other):
    zero = dict.fromkeys(("sent_bytes", "received", "received_bytes", "resent"), 0)
    return {
        "incarnation": life,
        "sent": sent,
        "heard_from": heard or {},
        "rejected": rejected or {},
        "first_round_at": first,
        **zero,
        **other,
    }


def test_newest_report_of_every_incarnation_is_summed():
    lives = IncarnationCounters()
    lives.update_counters("a", account(0, sent=3, rejected={"ahead": 1}))
    lives.update_counters(
        "a", account(0, sent=5, rejected={"ahead": 1, "body": 2}, first=7.0, heard={"b": 4})
    )
    lives.count_restart("a")  # the restarted agent is killed again before it reports its counters
    lives.count_restart("a")
    lives.update_counters(
        "a", account(2, sent=4, rejected={"body": 1}, first=9.0, resent=6, heard={"b": 2, "c": 1})
    )
    lives.update_counters("b", account(0, sent=100))
    total = lives.total("a")
    assert (total["sent"], total["resent"], total["rejected"]) == (9, 6, {"ahead": 1, "body": 3})
    assert (total["restarts"], total["first_round_at"]) == (2, 7.0)
    assert total["heard_from"] == {"b": 6, "c": 1}
    assert lives.total("nobody heard of")["sent"] == 0


@pytest.mark.extended("takes over a quarter of a second")
def test_killed_agents_receive_every_message_once_across_incarnations(tmp_path):
    crashes = ['{kind="crash", at=0.5, agents=["a01", "a04"]}', '{kind="crash", at=2.5, agents=["a04"]}']
    kills = f"faults.event=[{', '.join(crashes)}]"
    durable = "recovery.durable=snapshot"
    calm = run("ring-12", virtual=True, plot=False, out=tmp_path / "calm")
    killed = run("ring-12", virtual=True, plot=False, out=tmp_path / "killed", overrides=[kills, durable])
    assert (killed.restarts, calm.restarts) == (3, 0)
    assert killed.messages == calm.messages
