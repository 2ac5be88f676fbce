"""Refuse a table in which a column of choices would be left out because its heading is misspelt."""

import string
from collections.abc import Callable, Iterator, Mapping, Sequence

from vicinal.interface.errors import format_for_error, format_name_list
from vicinal.mechanisms.apex._forms.cell_words import drop_blanks, parse_rank_cell
from vicinal.mechanisms.apex._forms.form_export import table_error

# A longer heading is a question. The number only bounds the time of the search for a slip.
_MAX_HEADING_LENGTH = 100


def require_all_ranks(
    file: str,
    header: Sequence[str],
    columns: Mapping[int, Sequence[str]],
    used: Sequence[int],
    parse_rank: Callable[[str], int | None],
) -> None:
    """Raise ``Invalid`` if another of the ``columns`` may hold a rank that the columns ``used`` lack.

    That is so if the ranks have a gap, or if its heading is one slip away from that of the next rank.
    """
    ranks = {parse_rank(header[k]) or 0 for k in used}
    missing = next(rank for rank in range(1, len(used) + 2) if rank not in ranks)
    choices = {cell for k in used for cell in drop_blanks(set(columns[k]))}
    others = [k for k, cells in columns.items() if k not in used and any(cells)]
    suspects = [k for k in others if missing in map(parse_rank, _list_corrections(header[k]))]
    if not suspects and missing < max(ranks):
        alike = [k for k in others if not choices.isdisjoint(columns[k])]
        # A lone heading such as "Week 2 choice" need not be a rank.
        are_ranks = len(used) > 1 or parse_rank_cell(header[used[0]])
        suspects = alike or (others if are_ranks else [])
    if suspects:
        names = format_name_list([format_for_error(header[k]) for k in suspects])
        raise table_error(
            f"{file}: got no heading for choice {missing}, which may be under {names}",
            "a heading like those of the other choices, or all columns of choices, best first, as "
            "--columns FIRST SECOND ... --cells choices",
        )


def _list_corrections(heading: str) -> Iterator[str]:
    """Yield a heading with one letter left out, added, replaced, or swapped with the next."""
    if len(heading) > _MAX_HEADING_LENGTH:
        return
    for k in range(len(heading) + 1):
        start, rest = heading[:k], heading[k:]
        yield start + rest[1:]
        yield start + rest[1:2] + rest[:1] + rest[2:]
        for letter in f"{string.ascii_lowercase} ":
            yield start + letter + rest
            yield start + letter + rest[1:]
