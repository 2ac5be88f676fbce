"""Generate a commented scenario file for the user to edit. Its values come from an example that ships with
vicinal, and its comments from the descriptions in the pydantic models.
"""

import copy
import textwrap
import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from pydantic import BaseModel
from pydantic_core import to_jsonable_python

from vicinal.interface import plugins
from vicinal.interface._lookup.hints import suggest_mechanism
from vicinal.interface.errors import ScenarioError
from vicinal.topologies._authoring.toml_format import format_entry, format_value
from vicinal.topologies._loading.user_classes import name_mechanism_after_function
from vicinal.topologies._loading.validation_errors import GENERATORS, fields_by_key, taught_fields
from vicinal.topologies.catalog import bundled
from vicinal.topologies.model import Scenario, fill_default_plugins

_SECTIONS = {
    "topology": "The agents, and who exchanges messages with whom. Use a `generator`, or `nodes` and "
    f"`edges`, or a graph `file`. Generators: {', '.join(GENERATORS)}.",
    "environment": "The problem to solve.",
    "utilities": "The agents' private utilities, by default theta x^2 + sigma x. "
    'For your own, replace these keys by file = "agents.csv", with the columns agent, theta and sigma.',
    "mechanism": "The rules that the agents follow.",
    "stopping": "When the run ends.",
}
# Examples that no bundled scenario provides, in a form that is easy to edit.
_OWN_EXAMPLES = tomllib.loads("""
[consensus]
topology.edges = [["attic", "bedroom"], ["bedroom", "kitchen"], ["kitchen", "cellar"]]
environment = { kind = "consensus", values = { attic = 26.0, bedroom = 19.0, kitchen = 22.0, cellar = 13.0 } }
mechanism.name = "consensus"

[protocol]
topology = { generator = "ring", agents = 8 }
environment = { kind = "private-inputs", values = { uniform = [0.0, 10.0] } }
[protocol.mechanism]
agent = "my_protocol:diffuse"
rules = { rounds = 400, step = 0.9 }
expected = "my_protocol:mean"

[async]
topology.edges = [["attic", "bedroom"], ["bedroom", "kitchen"], ["kitchen", "cellar"]]
environment = { kind = "private-inputs", values = { attic = 26, bedroom = 19, kitchen = 22, cellar = 13 } }
faults.loss = 0.1
[async.mechanism]
agent = "my_agent:agent"
duration = 5
eventually = ["my_agent:all_agree"]
""")
# A protocol function decides for itself when to return, so the usual comments on [stopping] would mislead.
_PROTOCOL_STOPPING = """
# The run fails unless every return value is within tolerance * scale of the expected answer.
[stopping]
tolerance = 1e-06             # a number in (0, 1)
# scale = ...                 # a number > 0; without it max(1, the largest |expected|)"""
# The modules that a mechanism's template refers to, by file name.
TEMPLATE_MODULES = {
    "protocol": {
        "my_protocol.py": '''"""Agents find the mean of their values, by moving towards their neighbours."""

import vicinal


def diffuse(config):
    """One agent's program. Each `yield` sends a message to all neighbours, and waits for theirs."""
    x = config.private
    degree = len(config.in_neighbours)
    for _ in range(config.rules["rounds"]):
        heard = yield vicinal.Say((x, degree), kind="diffuse", record={"estimate": x})
        # With these Metropolis weights, any step in (0, 1] leads to the mean on every connected graph.
        pull = sum((y - x) / (1 + max(degree, theirs)) for y, theirs in heard.broadcasts.values())
        x = x + config.rules["step"] * pull
    return x


def mean(inputs):
    """The right answer, from every agent's input. Only the runner calls this."""
    return sum(inputs.values()) / len(inputs)
'''
    },
    "async": {
        "my_agent.py": '''"""Agents learn the highest value. They repeat it, since messages get lost."""

import asyncio


async def agent(node):
    node.state["highest"] = node.private

    async def repeat():
        while True:
            node.broadcast(node.state["highest"])
            node.record(highest=node.state["highest"])
            await asyncio.sleep(0.1)

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(repeat())
        async for message in node:
            node.state["highest"] = max(node.state["highest"], message.body)


def all_agree(net):
    return len({state["highest"] for state in net.states.values()}) == 1
'''
    },
}


def build_template(mechanism: str) -> str:
    """Return a scenario for the mechanism as TOML. Raises ScenarioError if there is no example of it."""
    data, example = _find_example(mechanism)
    if draw := plugins.load_mechanism(mechanism)._template_draw:
        name, key, low, high = draw
        data = {**data, name: {**data.get(name, {}), key: {"uniform": [low, high]}}}
    completed = copy.deepcopy(dict(data))
    completed["mechanism"].setdefault("name", mechanism)
    name_mechanism_after_function(completed, Path())
    scenario = Scenario.model_validate(completed)
    lines = [
        f"# A scenario for {mechanism}" + (f", based on the example {example}." if example else "."),
        "# Keys that are commented out are optional. `vicinal show FILE` checks your changes.",
        "",
        f"title = {format_value(f'My {mechanism} scenario')}",
        f"seed = {scenario.seed}  # determines all random values",
    ]
    for name in fields_by_key(Scenario):
        section = getattr(scenario, name)
        unused = name == "utilities" and not plugins.environment(scenario.environment.kind).takes_utilities
        unused |= name == "stopping" and plugins.names_async_agents(mechanism)
        if name == "stopping" and mechanism == "protocol":
            lines.append(_PROTOCOL_STOPPING)
        elif isinstance(section, BaseModel) and not unused and (name in data or name in _SECTIONS):
            summary = " ".join((type(section).__doc__ or "").split()).replace("``", "`")
            lines += ["", *_format_comment(_SECTIONS.get(name, "")), *_format_comment(summary), f"[{name}]"]
            for note in getattr(section, "template_notes", ()):
                lines += _format_comment(note)
            # A section may recommend values for new files that differ from its defaults.
            recommended = getattr(section, "template_values", {})
            lines += _format_section(section, {**data.get(name, {}), **recommended})
    return "\n".join(lines) + "\n"


def _find_example(mechanism: str) -> tuple[Mapping[str, Any], str]:
    """Return the parsed sections and the name of the shortest built-in example scenario that runs this
    mechanism without injected faults. The name is empty for an example that is no bundled scenario.
    """
    if mechanism in plugins.mechanism_names() and (text := plugins.load_mechanism(mechanism)._template):
        return {**tomllib.loads(text), "mechanism": {"name": mechanism}}, ""
    examples: dict[str, tuple[Mapping[str, Any], str]] = {k: (data, "") for k, data in _OWN_EXAMPLES.items()}
    bundled_examples = [
        (fill_default_plugins(tomllib.loads(path.read_text("utf-8"))), name) for name, _, path in bundled()
    ]
    for data, name in sorted(bundled_examples, key=lambda pair: _example_sort_key(*pair)):
        if "faults" not in data:
            examples.setdefault(data["mechanism"]["name"], (data, name))
    if mechanism not in examples:
        hint = "" if mechanism in plugins.mechanism_names() else suggest_mechanism(mechanism)
        raise ScenarioError(
            f"no template for {mechanism!r}; expected one of {', '.join(sorted(examples))}{hint}"
        )
    return examples[mechanism]


def _example_sort_key(data: Mapping[str, object], name: str) -> tuple[bool, int]:
    """Return a sort key that puts short example scenarios first and those with two or over 50 agents last.
    The number of agents is the last part of an example's name.
    """
    size = name.rpartition("-")[2]
    return size.isdigit() and not 2 < int(size) <= 50, len(str({**data, "title": ""}))


def _format_section(section: BaseModel, values: Mapping[str, object]) -> Iterator[str]:
    """Yield the TOML lines of one scenario section. The keys set in ``values`` come first, followed by the
    other keys as comments that show their defaults.
    """
    fields = taught_fields(type(section))
    for key in sorted(fields, key=lambda key: key not in values):
        if key in values:
            lines = format_entry(key, values[key])
        else:
            has_default = not fields[key].is_required() and fields[key].default_factory is None
            default = to_jsonable_python(fields[key].default) if has_default else None
            lines = [f"# {key} = {'...' if default is None else format_value(default)}"]
        remark = fields[key].description or ""
        line = f"{lines[0]:<28}  # {remark}".removesuffix("# ").rstrip()
        yield from (
            [line] if len(lines) == 1 and len(line) <= 120 else [*_format_comment(f"{key}: {remark}"), *lines]
        )


def _format_comment(text: str) -> list[str]:
    return [f"# {line}" for line in textwrap.wrap(text, 108, break_on_hyphens=False)]
