"""Generate a short scenario file for the user to edit. It has the keys of a bundled example,
each with the few words that its pydantic field has for it.
"""

import copy
import textwrap
import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from pydantic import BaseModel

from vicinal.interface import plugins
from vicinal.interface._lookup.hints import suggest_mechanism
from vicinal.interface.errors import ScenarioError
from vicinal.topologies._authoring.toml_format import format_entry, format_value
from vicinal.topologies._loading.user_classes import name_mechanism_after_function
from vicinal.topologies._loading.validation_errors import MODEL_SELECTOR_KEYS, fields_by_key, taught_fields
from vicinal.topologies.catalog import bundled
from vicinal.topologies.model import Scenario, fill_default_plugins

_LINE_LENGTH = 110
_REMARK_COLUMN = 28
# What the usual sections are for.
_SECTIONS = {
    "topology": "Who exchanges messages with whom: a `generator`, or `edges`, or a graph `file`.",
    "environment": "The problem to solve.",
    "utilities": "The agents' utilities, theta x^2 + sigma x. "
    'For your own, replace these keys by file = "agents.csv", with the columns agent, theta and sigma.',
    "mechanism": "The rules that the agents follow.",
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
        "# `vicinal schema` and the reference (Scenario file) list all keys; `vicinal show` checks yours.",
        "",
        f"title = {format_value(f'My {mechanism} scenario')}",
        _add_remark(f"seed = {scenario.seed}", "determines all random values"),
    ]
    for name in fields_by_key(Scenario):
        section = getattr(scenario, name)
        if not isinstance(section, BaseModel):
            continue
        # A section may recommend values for new files that differ from its defaults.
        values = {**data.get(name, {}), **getattr(section, "template_values", {})}
        if values:
            lines += ["", *_format_comment(_SECTIONS.get(name, "")), f"[{name}]"]
            for note in getattr(section, "template_notes", ()):
                lines += _format_comment(note)
            lines += _format_section(section, values)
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
    """Yield the TOML lines of the keys that ``values`` sets in a section. Those that say its kind lead."""
    for key in values:
        if key in MODEL_SELECTOR_KEYS.values():
            yield from format_entry(key, values[key])
    for key, field in taught_fields(type(section)).items():
        if key in values and key not in MODEL_SELECTOR_KEYS.values():
            lines = format_entry(key, values[key])
            remark = field.title or (field.description or "").partition(";")[0]
            if len(lines) == 1 and len(line := _add_remark(lines[0], remark)) <= _LINE_LENGTH:
                yield line
            else:
                yield from (*_format_comment(remark), *lines)


def _add_remark(line: str, remark: str) -> str:
    return f"{line:<{_REMARK_COLUMN}}  # {remark}" if remark else line


def _format_comment(text: str) -> list[str]:
    return [f"# {line}" for line in textwrap.wrap(text, _LINE_LENGTH - len("# "), break_on_hyphens=False)]
