"""The limit of a trace, its damaged files, its refusals, and a reader that follows it."""

import json
import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

import vicinal
from tests.results.record.noting_agents import GRAPH, list_rows, note_rounds
from vicinal._cli.entry_point import main
from vicinal._results.record.journal.run_trace import RunTrace
from vicinal._results.record.journal.trace_file import append_trace
from vicinal._results.record.run_files.stored_code import load_for_display
from vicinal.errors import UserError
from vicinal.interface.errors import ScenarioError
from vicinal.node._async.async_tracer import AsyncTracer

PROBLEM = {"agent": note_rounds, "rules": {"rounds": 8}}
COLUMNS = ("round", "sender", "receiver", "kind", "body", "epoch")


def run(**options):
    return vicinal.run(GRAPH, **PROBLEM, lockstep=True, plot=False, **options)


@pytest.fixture(scope="module")
def whole(tmp_path_factory):
    return run(trace=True, out=tmp_path_factory.mktemp("traced") / "run")


@pytest.fixture
def file(whole, tmp_path):
    return shutil.copytree(whole.run_dir, tmp_path / "copy") / "trace.jsonl"


def test_a_trace_changes_neither_the_hash_nor_the_result(whole):
    plain = run()
    assert load_for_display(Path(plain.run_dir)).hash == load_for_display(Path(whole.run_dir)).hash
    assert (plain.values, plain.numbers, plain.notices) == (whole.values, whole.numbers, whole.notices)
    with pytest.raises(UserError, match="trace=True"):
        plain.to_frame(of="messages")


def test_a_trace_at_its_limit_has_whole_rounds_and_says_so(whole):
    result = run(trace=30)
    rows = list_rows(result, *COLUMNS)
    assert 0 < len(rows) <= 30
    assert rows == [row for row in list_rows(whole, *COLUMNS) if row[0] <= rows[-1][0]]
    [notice] = result.notices
    assert f"before round {rows[-1][0] + 1}," in notice
    assert result.passed


def test_export_has_the_rows_of_the_frame(whole, capsys):
    assert main(["export", whole.run_dir, "--table", "messages"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert lines[:2] == [",".join(COLUMNS), "0,0,1,hello,\"('hello', 0, 0)\",0"]
    assert len(lines) == 1 + len(list_rows(whole))


def test_saving_a_page_says_whether_it_holds_messages(whole, tmp_path, caplog):
    run().save_page(tmp_path / "plain.html")
    assert "plain.html shows no messages" in caplog.text
    whole.save_page(tmp_path / "traced.html")
    assert "traced.html holds the agents' messages" in caplog.text


@pytest.mark.parametrize(
    ("damage", "word", "rows_left"),
    [
        # The header is followed by agent 0's broadcast to its two neighbours.
        pytest.param(lambda x: [x[0], b"\xff\0[1,\n", *x[2:]], "damaged", slice(2, None), id="a line"),
        pytest.param(lambda x: [*x, b'["0",0,NaN,"cut"]\n'], "damaged", slice(None), id="no time"),
        pytest.param(lambda x: x[:2], "cut off", slice(2), id="after a line"),
        pytest.param(lambda x: [*x[:2], x[2][:9]], "cut off", slice(2), id="within a line"),
        pytest.param(lambda x: [], "cut off", slice(0), id="empty"),
    ],
)
def test_a_damaged_trace_gives_its_other_rows_and_says_so(whole, file, caplog, damage, word, rows_left):
    file.write_bytes(b"".join(damage(file.read_bytes().splitlines(keepends=True))))
    opened = vicinal.open_run(file.parent)
    assert list_rows(opened, *COLUMNS) == list_rows(whole, *COLUMNS)[rows_left]
    assert word in caplog.text
    assert opened.values == whole.values


def test_a_later_format_is_refused_but_leaves_the_page(file):
    file.write_text(file.read_text().replace('{"format": 1}', '{"format": 3}'))
    opened = vicinal.open_run(file.parent)
    with pytest.raises(UserError, match="has format 3; expected 1 or 2"):
        opened.to_frame(of="messages")
    opened.save_page(file.with_name("page.html"))
    assert "has format 3" in file.with_name("page.html").read_text("utf-8")


def test_a_reader_waits_for_the_rest_of_a_line(file):
    loaded, data = load_for_display(file.parent), file.read_bytes()
    expected = RunTrace.read(file.parent, loaded).events
    file.write_bytes(data[:100])
    trace = RunTrace.read(file.parent, loaded)
    assert not trace.refresh()
    file.write_bytes(data)
    assert trace.refresh()
    assert (trace.events, trace.list_notices()) == (expected, [])


def test_a_recorder_does_not_continue_the_half_line_of_a_killed_one(tmp_path):
    (tmp_path / "trace.jsonl").write_text('{"format": 1}\n["a",0')
    append_trace(tmp_path, ['["a",0,3,"cut"]'])
    assert RunTrace((tmp_path / "trace.jsonl").read_text().splitlines(), {"a": "a"}, False).cut == 3


def test_no_message_arrives_before_it_is_sent_or_is_lost_if_a_copy_arrives():
    events = [
        ["b", 0, 0.9, "arrive", "a", "0.0"],  # its clock is behind
        ["b", 0, 1.2, "lost", "a", "0.0", "the inbox was full"],
        ["a", 0, 1.0, "send", ["b", "c"], "", "1", "0.0"],
    ]
    trace = RunTrace(map(json.dumps, events), {i: i for i in "abc"}, is_timed=True)
    assert [event[3] for event in trace.events] == ["send", "arrive"]
    assert trace.list_messages()["arrived"] == [1.0, None]


def test_a_finished_trace_counts_the_messages_that_only_their_receivers_reported():
    lines, nodes = ['["b",0,1.0,"arrive","a","0.7"]'], {"a": "a", "b": "b"}
    assert RunTrace(lines, nodes, is_timed=True).list_notices() == []  # the sender's line may still come
    [notice] = RunTrace([*lines, '{"end": true}'], nodes, is_timed=True).list_notices()
    assert "lacks 1 of" in notice


@pytest.mark.parametrize(
    ("options", "cause"),
    [
        ({"trace": "yes"}, "trace: got 'yes'"),
        ({"trace": -1}, "trace: got -1"),
        ({"overrides": {"record.trace": "yes"}}, "record.trace"),
        ({"overrides": {"record.trace": -1}}, "record.trace"),
        ({"trace": True, "overrides": {"record.every": 0}}, "record.every = 0"),
        ({"trace": True, "overrides": "record.agents=3"}, "set record.agents = 4"),
    ],
)
def test_a_refusal_names_its_one_cause(options, cause):
    with pytest.raises((UserError, ScenarioError), match=cause) as caught:
        run(**options)
    assert "\n" not in str(caught.value)


def test_masked_sums_refuse_a_trace():
    with pytest.raises(ScenarioError, match=r"record\.trace: .*masked"):
        vicinal.run("summary-tree-31", overrides="privacy.sums=masked", trace=True, lockstep=True)


def test_a_sweep_refuses_a_trace(capsys):
    assert main(["sweep", "star-9", "--set", "record.trace=true", "--seeds", "0"]) == 2
    assert "record.trace: a sweep keeps no runs" in capsys.readouterr().err


@pytest.mark.parametrize("command", ["run", "compose", "deploy", "sweep", "show", "deviate"])
def test_only_commands_that_keep_a_run_have_the_flag(command, capsys):
    with pytest.raises(SystemExit):
        main([command, "--help"])
    assert ("--trace" in capsys.readouterr().out) == (command in ("run", "compose", "deploy"))


def test_states_that_are_written_later_show_what_they_held_at_their_step():
    config = SimpleNamespace(agent="a", epoch=0, _trace=100, _nodes=None)
    lines, deferred, state = [], [], {}
    tracer = AsyncTracer(config, lines.append, lambda: 0.0, lambda *call: deferred.append(call))
    log = []
    for value in (1, 1, True, log, log, True):
        state["x"] = value
        tracer.add_step(state, {}, {})
        if value is log:
            log.append(7)
    for function, *arguments in deferred:
        function(*arguments)
    assert [json.loads(line)[4]["x"] for line in lines] == ["1", "True", "[]", "[7]", "True"]
