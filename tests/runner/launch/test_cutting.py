"""Tests of `vicinal cut` and `vicinal heal` on a live run."""

import asyncio
import json

import pytest

from tests.runner.launch.live import Live, outcome
from vicinal import run_async
from vicinal._cli import entry_point
from vicinal._results.record.journal.events import RunEventLog
from vicinal.node._process import standalone
from vicinal.runner._launch.faults import link_cuts


@pytest.mark.extended("starts real processes")
async def test_link_is_cut_and_healed_while_a_run_goes_on(spy, tmp_path, capsys):
    spy.hold("a01", 4, tmp_path)
    run = tmp_path / "run"

    async def vicinal(*arguments):
        return await asyncio.to_thread(entry_point.main, [*arguments, "--run", str(run)])

    def events():
        path = run / "events.jsonl"
        lines = path.read_text().splitlines() if path.exists() else []
        return [(event["kind"], event["agents"]) for event in map(json.loads, lines)]

    async with Live("star-9", out=run) as live:
        await live.until(lambda: "a01" in live.progress, "all play")
        assert await vicinal("cut", "a02", "a00") == 0
        await live.until(lambda: events() == [("cut", ["a00", "a02"])], "the link is cut")
        spy.let_go()
        assert await vicinal("cut", "a01", "a02") == 2
        assert "a01 and a02 are not neighbours; expected a01 and one of a00" in capsys.readouterr().err
        await live.until(lambda: live.progress["a00"]["suspects"], "a02 is missed")
        assert await vicinal("heal") == 0
        result = await live.result()
    assert [kind for kind, _ in events()] == ["cut", "heal"]
    assert outcome(result) == outcome(await run_async("star-9", lockstep=True, plot=False))
    assert await vicinal("cut", "a00", "a02") == 2
    assert "has ended; links can be changed only in an active run" in capsys.readouterr().err


async def test_process_without_a_runner_cuts_the_links_listed_in_a_file(tmp_path, monkeypatch):
    heard = asyncio.Queue()

    class Host:
        set_blocked_links = staticmethod(heard.put_nowait)

    monkeypatch.setattr(standalone, "LIVENESS_TOUCH_INTERVAL", 0.001)
    alone = standalone.StandaloneHost({}, None, path := tmp_path / "cuts", stay=True, quiet=True)
    alone._host = Host()
    looking = asyncio.create_task(alone._poll_blocked_links(path))
    async with asyncio.timeout(60):
        path.write_text('[["a00", "a0')  # a partially written file
        link_cuts.write_cut_links(tmp_path, [("a00", "a02")])
        (tmp_path / link_cuts.CUTS_FILE_NAME).replace(path)
        assert await heard.get() == [["a00", "a02"]]
        path.write_text("[]")
        assert await heard.get() == []
    looking.cancel()


def test_damaged_file_of_cuts_is_named_once_and_ends_no_run(tmp_path):
    warnings, told = [], []
    looking = link_cuts.CutsWatcher(
        tmp_path, told.append, RunEventLog(tmp_path, warnings.append), warnings.append
    )
    link_cuts.write_cut_links(tmp_path, [("a00", "a02")])
    looking.forward_changes()
    (tmp_path / link_cuts.CUTS_FILE_NAME).write_text('["a00"')
    looking.forward_changes()
    looking.forward_changes()
    assert (told, looking.links) == ([[("a00", "a02")]], [("a00", "a02")])
    (warning,) = warnings
    assert "cuts.json" in warning
