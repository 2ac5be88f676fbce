"""Test the decisions and schedules that agents report to their owners in a standing network (one that
decides on a new allocation in every interval).
"""

import math
import random
from dataclasses import replace
from datetime import UTC, datetime

import numpy as np
import pytest

from tests.standing.member.street import CONFIG, ProportionalPool, Street
from vicinal._standing.member import message_formats
from vicinal._standing.member.decision import Decision
from vicinal._standing.member.ledger import Ledger
from vicinal._standing.member.mechanism_interface import InputError
from vicinal._standing.member.member import Member
from vicinal.broker import codec

ALL_CONFIRMED = ["confirmed"] * 3
WITHOUT_A = ["fallback", "confirmed", "confirmed"]


@pytest.fixture(autouse=True)
def check_capacity(street):
    yield
    assert np.less_equal(street.peak, CONFIG.capacity).all()


def test_limits_fall_at_the_start_and_rise_after_the_guard(street):
    street.run_until(1005)
    assert street.power() == [0, 0, 0]
    assert street.entry("c", 101).share == (9, 18)
    assert [street.entry(name, 101).due for name in "abc"] == [-9, 0, 9]
    assert street.set_input("a", {"weight": 4, "tag": "car"}) == 102
    for time, power in ((1019.9, [3, 6, 9]), (1020.1, [3, 4, 6]), (1021.9, [3, 4, 6]), (1022.1, [8, 4, 6])):
        street.run_until(time)
        assert street.power() == power
    assert [street.entry("a", k).tag for k in (101, 102)] == [None, "car"]
    assert [street.entry("b", k).method for k in (101, 102, 103)] == ["computed", "computed", "renewed"]
    for name in "abc":
        street.crash(name)
    street.run_until(1043)
    assert street.power() == [6, 6, 6]


def test_result_is_not_renewed_for_fewer_members(street):
    street.run_until(1005)
    street.crash("a")
    street.run_until(1023)
    assert street.power() == [6, 4.5, 7]
    assert street.entry("b", 102).seconds < CONFIG.grace + 0.5


def test_idle_member_sleeps_until_the_next_interval(street):
    street.crash("a")
    street.run_until(1003)
    delivered = street.broker.delivered
    assert street.sites["b"].member.deadline - street.broker.now == pytest.approx(7, abs=1e-3)
    street.run_until(1009.9)
    assert street.broker.delivered == delivered


def test_rapid_inputs_neither_starve_a_decision_nor_queue_writes(street):
    street.sites["a"].write_delay = 0.1
    for k in range(1000):
        street.call_at(999.5 + k / 1000, lambda k=k: street.set_input("a", {"weight": k, "tag": str(k)}))
    street.run_until(1001)
    assert street.statuses(101) == ALL_CONFIRMED
    street.restart("a")
    street.run_until(1011)
    assert street.entry("a", 102).tag == "999"


@pytest.mark.extended(but=["1020"])
@pytest.mark.parametrize("expires", [1020, "1970-01-01T01:17:00+01:00", datetime.fromtimestamp(1015, UTC)])
def test_expired_input_gives_way_to_the_base_input(street, expires):
    street.set_input("a", {"weight": np.int64(4), "tag": "car", "expires": expires})
    street.run_until(1015)
    assert [(d.share[0], d.tag) for d in street.sites["a"].ledger.latest(2)] == [(8, "car"), (3, None)]


@pytest.mark.extended(but=["unavailable", "update3", "update5", "update6", "update9", "update10"])
@pytest.mark.parametrize(
    "update",
    [12, "unavailable", {"wieght": 1}, {"weight": object()}]
    + [{"tag": tag} for tag in (3, "x" * 257, "\ud800")]
    + [{"expires": x} for x in (True, math.nan, 1.8e12, "soon", "2027-01-01T10:00", [])],
)
def test_invalid_input_leaves_the_last_one_in_force(street, update):
    street.set_input("a", {"weight": 4})
    with pytest.raises(InputError, match="expected"):
        street.set_input("a", update)
    street.run_until(1001)
    assert street.entry("a", 101).share == (8, 16)


def test_error_in_an_owners_code_affects_only_that_member(street):
    street.sites["a"].mechanism.create_mechanism_run = lambda checked, occasion: 1 / 0
    street.run_until(1001)
    assert street.statuses(101) == WITHOUT_A
    assert "ZeroDivisionError" in street.entry("a", 101).reason


def test_silent_device_costs_the_others_one_decision(street):
    street.run_until(999)
    street.delays["a", "schedule/ack"] = ()
    street.run_until(1013)
    assert street.power() == [6, 6, 6]
    assert "a member's device" in street.entry("b", 101).reason
    assert "this member's device" in street.entry("a", 101).reason
    assert street.statuses(102) == WITHOUT_A
    street.delays.clear()
    street.run_until(1021)
    assert street.statuses(103) == ALL_CONFIRMED
    assert street.sites["a"].member.problems == {}


def test_device_that_is_always_too_slow_does_not_block_the_others(street):
    street.delays["a", "schedule/ack"] = (3.0,)
    street.run(14)
    assert [k for k in range(101, 115) if street.entry("b", k).status != "confirmed"] == [
        101,
        102,
        104,
        107,
        112,
    ]
    assert "device was repeatedly too late" in street.entry("a", 114).reason


def test_full_disk_costs_the_others_one_decision(street):
    street.run_until(999)
    street.sites["a"].disk_full = True
    street.run_until(1015)
    assert street.statuses(101) == [None, "fallback", "fallback"]
    assert street.statuses(102) == [None, "confirmed", "confirmed"]
    assert ["disk is full" in d.reason for name, d in street.audit.reports if name == "a"] == [
        False,
        True,
        True,
    ]
    street.sites["a"].disk_full = False
    street.run_until(1031)
    assert street.statuses(104) == ALL_CONFIRMED


def test_missed_confirmation_is_learnt_later(street):
    street.call_at(1009.99, street.withhold_outcome("c"))
    street.run_until(1025)
    first, second = [d for name, d in street.audit.reports if (name, d.number) == ("c", 101)]
    assert (first.status, first.due, first.limit) == ("unconfirmed", 0, (6, 12))
    assert (second.status, second.due, second.limit, second.late) == ("confirmed", 9, (6, 12), True)
    assert second.verdict == street.entry("a", 101).verdict


def test_old_unconfirmed_decision_is_eventually_queried(street):
    for number in range(40):
        street.sites["a"].ledger.write(Decision(number, 0.0, "unconfirmed", id=f"id{number}"))
    street.sites["b"].ledger.write(Decision(0, 0.0, "confirmed", id="id0"))
    street.sites["b"].ledger.write(Decision(1, 0.0, "fallback", id="id1"))
    street.run(4)
    assert [street.entry("a", k).status for k in range(3)] == ["confirmed", "fallback", "unconfirmed"]


@pytest.mark.extended(but=["True--10"])
@pytest.mark.parametrize("jump", [-900, -25, -10, -7, 7, 10, 25, 3e7])
@pytest.mark.parametrize("restart", [False, True])
def test_member_recovers_after_its_clock_jumps_and_is_corrected(street, jump, restart):
    street.run_until(1035)
    for offset, until in ((jump, 1065), (0, 1125)):
        street.sites["a"].jump = offset
        if restart:
            street.restart("a")
        street.run_until(until)
    for entry in street.sites["b"].ledger.decisions(101):
        assert entry.status == "confirmed" or (abs(jump) < 10 and "clocks differ" in entry.reason)
    assert street.statuses(113) == ALL_CONFIRMED
    assert list(street.audit.find_violations()) == []


def test_both_sides_name_a_wrong_clock(street):
    street.run_until(1035)
    street.sites["a"].jump = 3600
    street.run(2)
    assert "ahead" in street.sites["b"].member.problems["neighbour a"]
    assert "behind" in street.sites["a"].member.problems["neighbour b"]
    assert street.entry("a", 465).reason == "the clock jumped forward by 3600 s"


def test_device_accepts_schedules_after_a_lost_ledger_and_a_clock_reset(street):
    street.sites["a"].jump = 1e6
    street.restart("a")
    street.run_until(997)
    street.lose_ledger("a")
    street.sites["a"].jump = 0
    street.restart("a")
    street.run_until(1013)
    assert street.power() == [3, 6, 9]


def test_ledger_lost_on_a_machine_that_boots_with_the_wrong_time(street):
    street.run_until(1005)
    street.lose_ledger("a")
    street.sites["a"].jump = -900
    street.restart("a")
    street.run_until(1008)
    street.sites["a"].jump = 0
    street.run_until(1015)
    assert street.power() == [0, 6, 9]
    street.run_until(1045)
    assert street.power() == [3, 6, 9]


def test_both_sides_name_other_rules(street):
    street.reload("a", replace(CONFIG, rules={"other": 1}))
    street.run_until(1011)
    assert street.statuses(101) == WITHOUT_A
    assert "neighbour b uses other rules" in street.entry("a", 101).reason
    assert "neighbour a uses other rules" in street.sites["b"].member.problems["neighbour a"]
    street.reload("a", CONFIG)
    street.run_until(1021)
    assert street.statuses(103) == ALL_CONFIRMED
    assert street.sites["b"].member.problems == {}


ANNOUNCEMENT_OF_0_2 = bytes.fromhex(
    "82a47769726501a67374617475739465ac30313233343536373839616292a162a163c400"
)


@pytest.mark.parametrize(
    ("payload", "number"),
    [(ANNOUNCEMENT_OF_0_2, 1), (codec.pack({"wire": 2}), 2), (codec.pack({"wire": 99}), 99)],
)
def test_other_message_format_is_named(street, payload, number):
    street.crash("a")
    street.run_until(1000.1)
    street.sites["b"].member.deliver("street/a/status", payload)
    street.run_until(1005)
    assert f"format {number}, and this member uses 3" in street.sites["b"].member.problems["neighbour a"]
    assert street.entry("b", 101).status == "confirmed"


def test_malformed_messages_are_counted_and_dropped(street):
    rng = random.Random(0)
    payloads = [b"", b"{}", bytes(3 << 20), *(rng.randbytes(20) for _ in range(100))]
    for value in (None, 1, np.zeros(2), (1, 2, 3, 4), ((101, "x", True, "["),), ((2**63, "x"),)):
        payloads.append(codec.pack({"wire": 3, "status": value, "queries": (), "outcomes": value}))
        payloads.append(codec.pack({"wire": value, "queries": value, "outcomes": ()}))
    payloads.append(message_formats.MemberAnnouncement(101, CONFIG.digest(), ("b",), b"\x01").pack())
    street.run_until(1000.035)
    member = street.sites["b"].member
    before = member.rejected.total()
    for payload in payloads:
        for topic in (*member.subscriptions(), "unknown"):
            member.deliver(topic, payload)
        member.acknowledge(payload.decode("latin-1"))
    assert member.rejected.total() - before == len(payloads) * (len(member.subscriptions()) + 2)
    street.run_until(1001)
    assert street.statuses(101) == ALL_CONFIRMED


def test_new_rules_apply_from_their_first_decision_without_a_gap(street):
    smaller = replace(
        CONFIG, capacity=(12.0, 36.0), fallback=dict.fromkeys("abc", (4.0, 12.0)), first_decision=104
    )
    for name in "abc":
        street.reload(name, smaller)
        street.run(1)
    street.run(1)
    assert [street.entry("c", k).limit[0] for k in range(101, 105)] == [9, 9, 9, 6]


def test_member_restarted_with_future_rules_waits_for_them(street):
    street.reload_all(rules={"new": 1}, first_decision=102)
    street.restart("a")
    street.run_until(1011)
    assert [street.statuses(101), street.statuses(102)] == [WITHOUT_A, ALL_CONFIRMED]
    assert "applies from decision 102" in street.entry("a", 101).reason


def test_interval_cannot_change(street):
    with pytest.raises(ValueError, match=r"interval 10\.0, not 20\.0"):
        street.reload_all(interval=20.0)


def test_member_joins_and_leaves_while_the_others_go_on(street):
    neighbours = {**CONFIG.neighbours, "c": ("a", "b", "d"), "d": ("c",)}
    larger = replace(CONFIG, neighbours=neighbours, fallback={**CONFIG.fallback, "d": (0.0, 0.0)})
    street.add("d", larger, ProportionalPool(3))
    street.run_until(1005)
    assert "no edge to d" in street.sites["d"].member.problems["neighbour c"]
    street.reload("c", larger)
    street.run_until(1025)
    assert street.power() == [2, 4, 6, 6]
    for name in "cd":
        street.reload(name, CONFIG)
    street.run_until(1045)
    assert street.power() == [3, 6, 9, 0]
    assert [street.entry("a", k).members for k in range(101, 106)] == [3, 4, 4, 3, 3]
    assert "removed" in street.entry("d", 105).reason


@pytest.mark.parametrize("restart", [False, True])
def test_fallback_share_falls_before_it_rises_elsewhere(street, restart):
    street.run_until(1005)
    street.reload_all(fallback={"a": (0.0, 24.0), "b": (6.0, 12.0), "c": (12.0, 0.0)})
    for name in "ac" if restart else "":
        street.restart(name)
    street.run_until(1015)
    assert street.sites["a"].member.reserved == (6, 24)
    street.run_until(1035)
    assert [street.entry("a", k).fallback for k in (101, 102, 103)] == [(6, 12), (0, 12), (0, 24)]
    assert all(street.statuses(k) == ALL_CONFIRMED for k in (101, 102, 103))
    assert street.sites["a"].member.reserved == (0, 24)


def test_network_without_fallback_shares_needs_everybody():
    with Street(replace(CONFIG, fallback=None, capacity=(), resources=())) as street:
        street.run_until(1005)
        street.crash("a")
        street.run_until(1021)
        assert street.statuses(101) == ALL_CONFIRMED
        assert "needs every member" in street.entry("b", 102).reason


def test_closed_member_lets_the_others_finish_at_once(street):
    street.run_until(1000.025)
    street.sites["a"].member.close()
    street.run_until(1000.5)
    assert street.statuses(101) == WITHOUT_A
    assert street.sites["a"].member.deadline == math.inf


def test_callbacks_may_call_the_member(street):
    street.crash("a")
    client = street.broker.connect("a", lambda topic, payload: member.deliver(topic, payload))
    with Ledger.open(None, CONFIG, "a") as ledger:
        member = Member(
            *(CONFIG, "a", ProportionalPool(1), ledger),
            publish=client.publish,
            clock=lambda: street.now,
            monotonic=street.broker.clock,
            device=True,
            on_schedule=lambda schedule: member.acknowledge(schedule.id),
            on_decision=lambda decision: member.set_input({"tag": f"after {decision.number}"}),
        )
        client.subscribe(member.subscriptions())
        street.run_until(1011)
        assert (ledger.get(102).status, ledger.get(102).tag) == ("confirmed", "after 101")


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"guard": 10.0}, "decisions.guard"),
        ({"grace": 11.0}, "decisions.grace"),
        ({"interval": math.nan}, "decisions.interval"),
        ({"step": 1e-13}, "decisions.step"),
        ({"step": 4.0}, "fallback.a: got 6.0"),
        ({"capacity": (18.0, 35.0)}, "water sum to 36"),
        ({"fallback": {**CONFIG.fallback, "z": (0.0, 0.0)}}, "fallback.z"),
        ({"fallback": {**CONFIG.fallback, "b": (-1.0, 0.0)}}, "fallback.b"),
        ({"neighbours": {**CONFIG.neighbours, "a": ("b",)}}, "c -> a"),
    ],
)
def test_invalid_terms_name_the_key(changes, message):
    with pytest.raises(ValueError, match=message):
        replace(CONFIG, **changes)


def test_decimal_amounts_are_whole_steps():
    config = replace(CONFIG, step=0.1, capacity=(0.3, 2.1), fallback=dict.fromkeys("abc", (0.1, 0.7)))
    assert all(config.steps_to_amount(config.count_steps(k / 10)) == k / 10 for k in range(1000))
