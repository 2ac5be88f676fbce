"""Hold each book of the manual to a number of words, as ``wc -w`` counts them in its Markdown."""

import pytest

from tests.docs.blocks import DOCS, navigation

# The books are tabs of the site. Every written page outside the other two counts towards the first.
FIRST_BOOK = "Manual"
BUDGETS = {FIRST_BOOK: 35_950, "Mechanisms": 26_450, "Applications": 12_800}


def list_pages(book):
    if book != FIRST_BOOK:
        return {DOCS / page for page in navigation(book)}
    others = (list_pages(other) for other in BUDGETS if other != FIRST_BOOK)
    return set(DOCS.rglob("*.md")).difference(*others)


@pytest.mark.parametrize(("book", "budget"), BUDGETS.items())
def test_a_book_keeps_to_its_budget(book, budget):
    words = sum(len(page.read_text("utf-8").split()) for page in list_pages(book))
    assert 0 < words <= budget, (
        "delete whole facts that have another home, by the rules in CONTRIBUTING.md; "
        "a full budget is no reason to compress a sentence"
    )
