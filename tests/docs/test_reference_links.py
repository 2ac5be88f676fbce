"""Test the links from the manual to keys, commands and names of the generated reference."""

import re
import sys

import pytest

from tests.docs.blocks import DOCS, ROOT, pages

sys.path.insert(0, str(DOCS / "generate"))
import reference_links
import scenario_keys


@pytest.mark.parametrize(
    ("subject", "in_site", "in_checkout"),
    [
        ("[[faults.link]]", "(../reference/scenario.md#faults-link-array)", "topologies/faults.py"),
        ("[faults] loss", "(../reference/scenario.md#faults--loss)", "topologies/faults.py"),
        (
            "[topology] ring agents",
            "(../reference/scenario.md#topology-ring--agents)",
            "topologies/_graphs/generators.py",
        ),
        ("vicinal run --lockstep", "(../reference/commands.md#vicinal-run)", "vicinal/_cli/entry_point.py"),
        ("vicinal.run", "[vicinal.run]", "vicinal/runner/_entry.py"),
        ("sizes", "(../reference/sizes.md)", "docs/generate/size_limits.txt"),
    ],
)
def test_a_link_to_the_reference_leads_to_its_subject(subject, in_site, in_checkout):
    link = f'[text](. "reference: {subject}")'
    assert reference_links.link_to_site(link, "guides/a.md") == f"[text]{in_site}"
    assert reference_links.link_to_sources(link, ROOT / "a.md") == link.replace("(.", f"({in_checkout}")


@pytest.mark.parametrize("subject", ["[faults] los", "vicinal run --lockstop", "vicinal.rum"])
def test_a_link_to_an_unknown_subject_is_refused(subject):
    with pytest.raises(ValueError, match=re.escape(subject)):
        reference_links.locate(subject)


def test_every_subject_has_one_anchor_in_the_scenario_reference():
    anchors = re.findall(r'(?:\{#|<span id=")([\w-]+)', scenario_keys.page())
    assert sorted(anchors) == sorted({anchor for _, anchor, _ in scenario_keys.list_subjects()})


def test_links_to_the_reference_name_the_defining_file():
    texts = {page: page.read_text("utf-8") for page in pages()}
    stale = [str(page) for page, text in texts.items() if reference_links.link_to_sources(text, page) != text]
    assert stale == [], "run python docs/generate/reference_links.py on these pages"
