"""Test VCG payments in every execution mode and under faults, and their checks and output."""

import json
import os
import signal
from pathlib import Path

import pytest

import vicinal
from tests.mechanisms.vcg import problems
from tests.runner.launch.live import Live, Spy
from vicinal._cli.entry_point import main
from vicinal._show.page.result_summary import summarise_result
from vicinal._show.plain_checks import list_plain_checks
from vicinal.interface.legend import Legend
from vicinal.runner._check.run_checks import verify_run_directory

SCENARIOS = {
    "goods": problems.three_agents(name="summary", solver="auto"),
    "public": problems.with_payments(problems.shared_battery(3), "vcg-balanced"),
    "links": problems.two_links(),
    "devices": problems.generators(high=6.0),
}
every_kind = pytest.mark.parametrize("kind", SCENARIOS)


def read_outcome(result):
    return result.allocation, result.taxes, result.market_taxes, result.imbalance, result.rounds


@pytest.fixture(scope="module")
def lockstep_runs(tmp_path_factory):
    folder = tmp_path_factory.mktemp("vcg")
    return {
        kind: vicinal.run(scenario, lockstep=True, plot=False, out=folder / kind)
        for kind, scenario in SCENARIOS.items()
    }


@pytest.mark.extended(but=["public"])
@every_kind
def test_lost_messages_and_a_crash_during_the_payments_change_no_bit(kind, lockstep_runs):
    calm = vicinal.run(SCENARIOS[kind], virtual=True, plot=False)
    crash = {"kind": "crash", "agents": [min(calm.taxes)], "at": 0.85 * calm.seconds, "down": 0.1}
    faulty = vicinal.run(
        SCENARIOS[kind] | {"faults": {"loss": 0.01, "event": [crash]}}, virtual=True, plot=False
    )
    assert (faulty.passed, faulty.restarts) == (True, 1)
    assert read_outcome(faulty) == read_outcome(calm) == read_outcome(lockstep_runs[kind])


@pytest.mark.extended("starts real processes")
@pytest.mark.processes
async def test_a_process_killed_during_the_payments_recovers_with_the_same_bits(
    monkeypatch, tmp_path, lockstep_runs
):
    expected, spy = lockstep_runs["goods"], Spy(monkeypatch)
    Path("case.json").write_text(json.dumps(SCENARIOS["goods"] | {"recovery": {"restart": True}}))
    spy.hold("b", expected.rounds - 6, tmp_path)
    async with Live("case.json") as live:
        await live.until(
            lambda: live.progress.get("b", {}).get("round", 0) >= expected.rounds - 6, "b is held"
        )
        assert live.progress["b"]["kind"] == "claims"
        os.kill(spy.pid_of("b"), signal.SIGKILL)
        spy.let_go()
        result = await live.result()
    assert (result.passed, result.restarts) == (True, 1)
    assert read_outcome(result) == read_outcome(expected)


@pytest.mark.extended(but=["goods"])
@every_kind
def test_check_compares_the_taxes_with_central_solves(kind, lockstep_runs):
    report = verify_run_directory(Path(lockstep_runs[kind].run_dir))
    verdicts = {line.name: line.verdict for line in report.lines}
    assert report.failed == ()
    assert {verdicts[name] for name in ("vcg-payoffs", "market-taxes", "best-deviation", "replay")} == {
        "pass"
    }
    assert verdicts["taxes"] == ("pass" if kind == "public" else "does not apply")


def plain_checks(result):
    return {check.name: (check.verdict, check.reason) for check in list_plain_checks(result)}


@pytest.mark.extended("needs a long shared run")
def test_a_comparison_of_some_taxes_gives_their_count(monkeypatch, lockstep_runs):
    assert plain_checks(lockstep_runs["goods"])["vcg-payoffs"][1] == "the taxes are the central VCG taxes"
    monkeypatch.setattr("vicinal.mechanisms.vcg._plugin._QUICK_CHECK_SIZE", 10)
    result = vicinal.run(problems.households(5, bounded=False), lockstep=True, plot=False)
    assert plain_checks(result)["vcg-payoffs"][1] == "the taxes of 3 of 5 agents are the central VCG taxes"


@pytest.mark.extended("needs a long shared run")
def test_a_failed_central_solve_is_unchecked_and_fails_nothing(monkeypatch, lockstep_runs):
    plugin = type(lockstep_runs["goods"].family)
    solve = plugin.solve_welfare_without
    monkeypatch.setattr(
        plugin, "solve_welfare_without", lambda self, run, i: None if i == "b" else solve(self, run, i)
    )
    result = vicinal.run(SCENARIOS["goods"], lockstep=True, plot=False)
    checks = plain_checks(result)
    assert checks["vcg-payoffs"] == ("pass", "the taxes of 2 of 3 agents are the central VCG taxes")
    assert checks["vcg-unsolved"] == ("not checked", "no central solve succeeded for the tax of b")
    assert result.passed
    assert main(["check", result.run_dir]) == 0


@pytest.mark.extended(but=["public"])
@every_kind
def test_check_finds_money_that_was_moved_between_two_agents(kind):
    folder = Path(vicinal.run(SCENARIOS[kind], lockstep=True, plot=False).run_dir)
    reports = [json.loads(line) for line in (folder / "accounts.jsonl").read_text().splitlines()]
    reports[0]["result"]["tax"] += 0.01
    reports[1]["result"]["tax"] -= 0.01
    (folder / "accounts.jsonl").write_text("".join(f"{json.dumps(report)}\n" for report in reports))
    assert verify_run_directory(folder).failed == ("vcg-payoffs",)


@pytest.mark.extended(but=["scenario0-a deficit of 4.5 must be paid from outside"])
@pytest.mark.parametrize(
    ("scenario", "sentence"),
    [
        (problems.three_agents(), "a deficit of 4.5 must be paid from outside"),
        (
            problems.three_agents(payments="vcg-balanced"),
            "a deficit of 4.5 is shared equally: each agent pays 1.5",
        ),
        (problems.generators(), "a deficit of 100 must be paid from outside"),
    ],
)
def test_terminal_page_and_json_state_the_imbalance_in_words(capsys, scenario, sentence):
    Path("case.json").write_text(json.dumps(scenario | {"record": {"plot": False}}))
    assert main(["run", "case.json", "--lockstep", "--out", "run"]) == 0
    summary = capsys.readouterr().out.split("outcome\n")[1].split("\n\n")[0]
    assert summary.splitlines()[-1].strip().startswith(sentence)
    assert json.loads(Path("run/result.json").read_text())["payment_summary"][0].startswith(sentence)
    stored = vicinal.open_run("run")
    assert any(line.startswith(sentence) for line in summarise_result(stored, Legend())["summary"])
    frame = stored.to_frame("pandas")
    assert list(frame["tax"]) == list(stored.taxes.values())
    assert list(frame["market_tax"]) == list(stored.market_taxes.values())
