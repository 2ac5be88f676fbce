"""Test that the keys, members and files that the manual's prose names exist."""

import builtins
import inspect
import pkgutil
import re
from collections import defaultdict
from functools import cache
from importlib import import_module

import pytest

from tests.docs.blocks import DOCS, ROOT, blocks, pages

SOURCE = ("broker", "node", "topologies", "vicinal")
# This page names what earlier versions had.
HISTORY = "upgrading.md"
# Names of other software, and names that vicinal composes.
UNDEFINED = {
    "Ping.model_validate",
    "allocation_target",
    "inference_mode",
    "loop_start",
    "max_keepalive",
    "remove_unused_categories",
    "remove_unused_levels",
    "torch.no_grad",
    "vicinal.costs_format",
    "vicinal.thinned_from",
}
RULES_FOR_TESTS = [ROOT / "tests/README.md", ROOT / "tests/released/README.md"]


@cache
def read_sources():
    """Return each module's code, without docstrings and comments."""
    return {
        ".".join(("vicinal", *path.relative_to(ROOT).with_suffix("").parts)).replace(
            "vicinal.vicinal", "vicinal"
        ): re.sub(r'(?ms)^ *r?""".*?"""|# [^\n]*', "", path.read_text("utf-8"))
        for folder in SOURCE
        for path in (ROOT / folder).rglob("*.py")
    }


@cache
def locate_classes():
    homes = defaultdict(list)
    for module, code in read_sources().items():
        for name in re.findall(r"(?m)^class (\w+)", code):
            homes[name].append(module.removesuffix(".__init__"))
    return dict(homes)


@cache
def list_words():
    """Return the words of the examples, the tests and the package's code."""
    files = [*(DOCS / "examples").rglob("*.*"), *(ROOT / "topologies").rglob("*.toml")]
    files += (ROOT / "docker").glob("*/*.py")
    files += [path for path in (ROOT / "tests").rglob("*.py") if path.name != "test_names.py"]
    texts = [path.read_text("utf-8") for path in files if path.suffix in (".py", ".toml", ".csv", ".yaml")]
    texts += [block.text for page in pages() for block in blocks(page)]
    texts += [*read_sources(), *read_sources().values()]
    return set(re.findall(r"\w+", " ".join(texts)))


@cache
def list_callables():
    texts = [*read_sources().values(), *(block.text for page in pages() for block in blocks(page))]
    found = re.findall(
        r"(?m)\b(\w++)\(|^class (\w+)|^(?: {4})?(\w++)(?::| =)|[(,] ?(\w++):", "\n".join(texts)
    )
    return {*dir(builtins), *(name for groups in found for name in groups)}


@cache
def list_scenario_keys():
    """Return each top-level table of a scenario, with the keys of all its variants."""
    from tests.docs.test_navigation import scenario_keys

    keys = defaultdict(set)
    for table in scenario_keys.tables():
        name, *inner = table.header.strip("[]").split(".")
        keys[name] |= {*inner, *(f.alias or key for m in table.models for key, f in m.model_fields.items())}
    return dict(keys)


def has_member(owner, name):
    """Return whether the class or a base defines the name as a member, a field or an argument."""
    ours = (base for base in owner.__mro__ if base.__module__ in read_sources())
    return hasattr(owner, name) or any(
        re.search(rf"\b{name}(:| =)", inspect.getsource(base)) for base in ours
    )


def exists(code):
    """Return False if a code span names a path, member, key or function that does not exist."""
    match = re.match(r"([A-Za-z_]\w*(?:\.\w+)*)(?:(\(.*\))$| = |$)", code)
    if match is None or match[1] in UNDEFINED or re.search(r"\.(py|toml|jsonl?|csv|png|md|yaml)$", match[1]):
        return True
    (first, *rest), call = match[1].split("."), match[2]
    if first == "vicinal":
        try:
            return pkgutil.resolve_name(match[1]) is not None
        except ImportError, AttributeError:
            return False
    if names := first in locate_classes() and (rest[:1] or re.findall(r"[( ](\w+)=", call or "")):
        owners = (getattr(import_module(module), first) for module in locate_classes()[first])
        return any(all(has_member(owner, name) for name in names) for owner in owners)
    if call:
        return [first, *rest][-1] in list_callables()
    if rest and first in list_scenario_keys():
        return rest[0] in list_scenario_keys()[first]
    return bool(rest) or not re.fullmatch(r"[a-z]{2}\w*_\w{2,}", first) or first in list_words()


@pytest.mark.extended(only=["README.md", "architecture.md", "adding-a-mechanism.md"])
@pytest.mark.parametrize(
    "page",
    [*(page for page in pages() if page.name != HISTORY), ROOT / "CONTRIBUTING.md", *RULES_FOR_TESTS],
    ids=lambda p: p.parent.name if p in RULES_FOR_TESTS else p.name,
)
def test_the_names_in_a_page_exist(page):
    prose = re.sub(r"(?ms)^ *(```+).*?^ *\1", "", page.read_text("utf-8"))
    unknown = {code for code in re.findall(r"`([^`\n]+)`", prose) if not exists(code)}
    links = re.findall(r"\[`?([\w/]+\.py)`?\]\(([^)#]+)", prose)
    unknown |= {text for text, target in links if not target.endswith(text)}
    assert not unknown, f"correct {sorted(unknown)}, or add a name of other software to UNDEFINED"


@pytest.mark.parametrize(
    ("wrong", "right"),
    [
        ("MulticastMechanism(zeta=1.0)", "MulticastContract(zeta=1.0)"),
        ("AgentDriver.suspicions", "AgentDriver.suspected_neighbours"),
        ("suspicions()", "suspected_neighbours()"),
        ("stopping.max_round = 3", "stopping.max_rounds = 3"),
        ("vicinal.node.protocol.Tell", "vicinal.node.protocol.Say"),
        ("price_caps", "price_cap"),
    ],
)
def test_a_wrong_name_is_found(wrong, right):
    assert (exists(wrong), exists(right)) == (False, True)
