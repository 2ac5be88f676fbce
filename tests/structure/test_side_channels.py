"""Facts travel in fields and classes, not in the wording of a message or in a graph's own attributes."""

import ast
import re
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
# These read or copy the attributes of a user's graph.
COPY_GRAPH_ATTRIBUTES = {
    "graph_attributes.py",
    "given_graph.py",
    "library_types.py",
    "builders.py",
    "spelling.py",
}
# File -> why it has nothing but the words.
MAY_READ_WORDS = {
    "broker/aiomqtt_client.py": "the message is paho's",
    "node/_async/conditions.py": "the message is pytest's",
    "vicinal/runner/_pytest_plugin/pytest_unchecked.py": "the line is the user's",
    "vicinal/_results/record/run_files/earlier_words.py": "earlier versions have stored only the text",
    "vicinal/mechanisms/convex/mechanism.py": "version 0.20 has stored only the text",
    "vicinal/_standing/service/comparison.py": "the words are part of the ledgers' format",
    "vicinal/runner/_async_runs/broken_condition.py": "it only chooses between a colon and a blank",
    "vicinal/_explore/mqtt/broker.py": "it is a key in a store",
    "vicinal/_standing/files/input_table.py": "it is a key of the network's file",
    "vicinal/_show/figures/figure.py": "it is a label that is never shown",
    "vicinal/_cli/deviate_command.py": "argparse formats the usage and the help by one method",
    "vicinal/runner/_launch/faults/killable_broker.py": "it is a command line",
    "vicinal/_show/figures/glyphs.py": "it is the name of a font",
    "vicinal/mechanisms/testing/report.py": "it is the name of a check",
    "vicinal/_show/result_table.py": "it is the heading of a column",
}
_PROSE = re.compile(r"[a-z]{2}:? | [a-z(]{2}")


@cache
def parse_source():
    files = {
        path.resolve()
        for folder in ("broker", "node", "topologies", "vicinal")
        for path in (ROOT / folder).rglob("*.py")
    }
    return {
        path.relative_to(ROOT.resolve()).as_posix(): ast.parse(path.read_bytes()) for path in sorted(files)
    }


def uses_graph_attributes(tree):
    """Return whether code touches ``graph.graph``, where a name such as ``graph`` holds a graph."""
    for node in ast.walk(tree):
        match node:
            case ast.Attribute(attr="graph", value=ast.Name(id="graph") | ast.Attribute(attr="graph")):
                return True
            case ast.Subscript(value=ast.Attribute(attr="graph"), slice=ast.Constant(value=str())):
                return True
    return False


def list_literals(node):
    return [x for x in ast.walk(node) if isinstance(x, ast.Constant) and isinstance(x.value, str)]


def collect_constants(tree):
    """Return the name of each constant of a module that is a text -> its literals."""
    constants = {}
    for node in tree.body:
        match node:
            case ast.Assign(targets=[ast.Name(id=name)], value=ast.Constant() | ast.JoinedStr()):
                constants[name] = list_literals(node.value)
    return constants


def list_sought_texts(tree, constants):
    """Yield the literals that code looks for within another text, also by the name of a constant."""
    for node in ast.walk(tree):
        match node:
            case ast.Compare(left=sought, ops=[ast.In() | ast.NotIn()]):
                yield from list_literals(sought)  # a constant here is the key of a dict
            case ast.Call(func=ast.Attribute(attr="startswith" | "endswith" | "search"), args=[sought, *_]):
                yield from list_literals(sought)
                names = (x.id for x in ast.walk(sought) if isinstance(x, ast.Name))
                yield from (x for name in names for x in constants.get(name, ()))


def find_decisions_by_wording(trees):
    """Return file -> the phrases that it looks for, and that the source also writes.

    That leaves out the messages of Python and of libraries, which often have nothing else to go by.
    """
    constants = {file: collect_constants(tree) for file, tree in trees.items()}
    shared = {name: x for own in constants.values() for name, x in own.items() if not name.startswith("_")}
    sought = {
        file: [x for x in list_sought_texts(tree, shared | constants[file]) if _PROSE.search(x.value)]
        for file, tree in trees.items()
    }
    # A constant may be both sought and written, so only a literal in the search itself is left out.
    named = {x for own in constants.values() for literals in own.values() for x in literals}
    unwritten = {x for literals in sought.values() for x in literals} - named
    written = []
    for tree in trees.values():
        for node in ast.walk(tree):  # a statement comes before its parts
            if isinstance(node, ast.Expr):
                unwritten.add(node.value)  # such as a docstring
            elif isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in unwritten:
                written.append(node.value)
    text = "\0".join(written)
    found = {file: [x.value for x in literals if x.value in text] for file, literals in sought.items()}
    return {file: phrases for file, phrases in found.items() if phrases}


@pytest.mark.extended("parses the whole source")
def test_only_the_users_own_attributes_are_in_a_graph():
    users = {Path(file).name for file, tree in parse_source().items() if uses_graph_attributes(tree)}
    assert users <= COPY_GRAPH_ATTRIBUTES


@pytest.mark.extended("parses the whole source")
def test_no_code_decides_by_the_wording_of_a_message():
    found = find_decisions_by_wording(parse_source())
    assert {file: x for file, x in found.items() if file not in MAY_READ_WORDS} == {}
    assert MAY_READ_WORDS.keys() - found.keys() == set(), "these files need no exemption"


@pytest.mark.parametrize(
    "code", ['graph.graph["notes"] = ()', "loaded.graph.graph.get(KEY)", 'g.graph["nodes"]']
)
def test_a_note_in_a_graph_is_found(code):
    assert uses_graph_attributes(ast.parse(code))


@pytest.mark.parametrize(
    "test", ['"too few" in text', 'text.startswith(("x", "too few"))', 're.search("too few", text)']
)
def test_a_decision_by_our_own_wording_is_found(test):
    reader, writer = ast.parse(f"if {test}: pass"), ast.parse('error = f"too few agents: {count}"')
    assert find_decisions_by_wording({"reader": reader, "writer": writer}) == {"reader": ["too few"]}
    assert find_decisions_by_wording({"reader": reader}) == {}


def test_a_decision_by_a_constant_of_another_module_is_found():
    trees = {"reader": ast.parse("text.endswith(TOO_FEW)"), "writer": ast.parse('TOO_FEW = "too few"')}
    assert find_decisions_by_wording(trees) == {"reader": ["too few"]}
