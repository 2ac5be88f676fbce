"""Test that the addresses which the program gives lead to their pages."""

import re

import pytest

from tests.docs.blocks import DOCS, ROOT

SOURCE = ("broker", "docker", "node", "topologies", "vicinal")


def read_headings(page):
    prose = re.sub(r"(?ms)^```.*?^```", "", (DOCS / page).read_text("utf-8"))
    return [heading.lower() for heading in re.findall(r"(?m)^#+ (.+)$", prose)]


def exists(address):
    page, _, anchor = address.partition("#")
    if not (DOCS / page).is_file():
        return False
    anchors = {re.sub(r"[^\w -]", "", heading).replace(" ", "-") for heading in read_headings(page)}
    return not anchor or anchor in anchors


def test_every_address_in_the_program_and_its_scenarios_exists():
    files = [path for folder in SOURCE for kind in ("*.py", "*.toml") for path in (ROOT / folder).rglob(kind)]
    addresses = {
        (address, str(path.relative_to(ROOT)))
        for path in files
        for address in re.findall(r"\bdocs/([\w/-]+\.md(?:#[\w-]+)?)", path.read_text("utf-8"))
    }
    assert addresses
    assert sorted((address, file) for address, file in addresses if not exists(address)) == []


@pytest.mark.parametrize("address", ["guides/runing.md", "guides/running.md#exit-code"])
def test_a_wrong_address_is_found(address):
    assert not exists(address)
