"""The notice for an agent that tests the class of a whole message instead of its body."""

import runpy

import pytest

from vicinal import Simulation

LOOP = "async for m in node:"


@pytest.fixture
def list_notices(tmp_path, caplog):
    def list_notices(*lines):
        """Simulate an agent with these lines, which are indented after each colon."""
        source, depth = "import asyncio\nasync def agent(node):\n", 1
        for line in lines:
            source += f"{'    ' * depth}{line}\n"
            depth += line.endswith(":")
        path = tmp_path / "program.py"
        path.write_text(source, "utf-8")
        Simulation([(0, 1)], runpy.run_path(str(path))["agent"], duration=1)
        return [record.args[0] for record in caplog.records]

    return list_notices


@pytest.mark.parametrize(
    "lines",
    [
        (LOOP, "match m:", "case VoteMessage(term): pass"),
        (LOOP, "match m:", "case (Yes() | No()) as vote: pass"),
        (LOOP, "match m:", "case {'type': 'vote'}: pass"),
        (LOOP, "match m:", "case Vote.YES: pass"),
        ("m = await node.receive()", "isinstance(m, Yes | No)"),
        ("m = await asyncio.wait_for(anext(node), 1)", "isinstance(m, Vote)"),
    ],
)
def test_a_missing_body_gets_one_notice_with_its_line(lines, list_notices):
    (notice,) = list_notices(*lines)
    assert notice.name == "missing-body"
    assert "`m.body`" in notice
    assert notice.endswith("program.py, line 4)")


@pytest.mark.parametrize(
    "lines",
    [
        (LOOP, "match m.body:", "case Vote(): pass"),
        (LOOP, "match m:", "case (sender, Vote()): pass", "case _: pass"),
        (LOOP, "match m:", "case agents.Message(body=Vote()): pass"),
        (LOOP, "m = m.body", "isinstance(m, Vote)"),
        (LOOP, "isinstance(m, (Message, Tick))"),
        ("async for sender, m in node:", "isinstance(m, Vote)"),
        ("async for m in bodies(node):", "isinstance(m, Vote)"),
        ("m = await node.call(1, 'vote')", "isinstance(m, Vote)"),
        ("def handle(m):", "if isinstance(m, Tick): return", "node.reply(m, True)"),
    ],
)
def test_right_code_gets_no_notice(lines, list_notices):
    assert list_notices(*lines) == []
