"""An agent that tests a whole message instead of its body is refused."""

import runpy

import pytest

import vicinal
from tests.runner.user_module import user_module as user_module
from vicinal import Simulation

LOOP = "async for m in node:"
AGENTS = """
import asyncio

async def wrong(node):
    if node.id == 0:
        node.broadcast("go")
    await listen(node)

async def listen(node):
    async for message in node:
        node.state["went"] = message == "go"

class Wrong:
    async def run(self, node):
        await self.serve(node)

    async def serve(self, node):
        async for message in node:
            node.state["went"] = message == "go"

class Right:
    async def run(self, node):
        return await self.serve(node)

    async def serve(self, node):
        node.broadcast("go")
        items = [await node.receive(), "stop"]
        return [item == "stop" for item in items]
"""


@pytest.fixture
def simulate(tmp_path):
    def simulate(*lines):
        """Simulate an agent with these lines, which are indented after each colon."""
        source, depth = "import asyncio; GO = 'go'\nasync def agent(node):\n", 1
        for line in lines:
            source += f"{'    ' * depth}{line}\n"
            depth += line.endswith(":")
        path = tmp_path / "program.py"
        path.write_text(source, "utf-8")
        return Simulation([(0, 1)], runpy.run_path(str(path))["agent"], duration=1)

    return simulate


@pytest.mark.parametrize(
    "lines",
    [
        (LOOP, "match m:", "case VoteMessage(term): pass"),
        (LOOP, "match m:", "case (Yes() | No()) as vote: pass"),
        (LOOP, "match m:", "case {'type': 'vote'}: pass"),
        (LOOP, "match m:", "case Vote.YES: pass"),
        ("m = await node.receive()", "isinstance(m, Yes | No)"),
        ("m = await asyncio.wait_for(anext(node), 1)", "isinstance(m, Vote)"),
        (LOOP, "m == 'go'"),
        (LOOP, "GO != m"),
        (LOOP, "m in ('go', 'stop')"),
        ("m = await node.receive()", "m == {'go': 1}", LOOP, "pass"),
    ],
)
def test_a_missing_body_is_refused_with_its_line(lines, simulate):
    with pytest.raises(TypeError, match=r"`m.body`.*program.py, line 4\)$"):
        simulate(*lines)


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
        (LOOP, "m == (0, 'go') or m == last or m in seen"),
    ],
)
def test_right_code_is_accepted(lines, simulate, caplog):
    assert simulate(*lines).now == 0
    assert not caplog.messages


def test_only_the_agent_whose_code_has_the_mistake_is_refused(user_module):
    module = user_module(AGENTS)
    assert Simulation([(0, 1)], module.Right).run().results == {0: [False, True], 1: [False, True]}
    for agent in (module.wrong, module.Wrong):
        with pytest.raises(TypeError, match=r"`message\.body`"):
            Simulation([(0, 1)], agent)
    with pytest.raises(vicinal.UserError, match=r"`message\.body`"):
        vicinal.run([(0, 1)], module.wrong, duration=1, virtual=True, out=False)
