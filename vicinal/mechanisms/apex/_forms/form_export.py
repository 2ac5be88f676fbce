"""Find the voters and the questions in a spreadsheet or an online form's export."""

import re
import unicodedata
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from vicinal.interface.errors import Invalid, format_for_error, format_name_list, invalid
from vicinal.mechanisms.apex._forms.cell_words import parse_approval_mark
from vicinal.mechanisms.apex._forms.table_options import TableOptions
from vicinal.topologies._files.number_formats import possible_decimal_marks
from vicinal.topologies._files.table_loading import (
    DATE_PATTERN,
    ID_COLUMN_PATTERN,
    REMARK_COLUMN_PATTERN,
    normalise_name,
)

if TYPE_CHECKING:
    from vicinal.topologies._files.cells import Rows

_MENTIONS_NAME = re.compile(r"name|\bnom|naam|navn|handle|login", re.I)
_AGENT_HEADER = re.compile(r"agent", re.I)
_FIRST_NAME_HEADER = re.compile(r"(your |recipient )?(first|given|fore) ?name", re.I)
_LAST_NAME_HEADER = re.compile(r"(your |recipient )?(last |family |last|sur)name", re.I)
_ROLE_HEADER = re.compile(r"voter|respondent|participant|student|member|person|employee", re.I)
_NAME_HEADER = re.compile(
    rf"((full|user|student|voter) ?)?name:?|.*\byour (full )?name\W*|{_ROLE_HEADER.pattern}", re.I
)
_EMAIL_HEADER = re.compile(r"(your |recipient )?e-?mail( address)?", re.I)
# The headings under which forms in several languages record the respondent's own address.
_OWN_ADDRESS_HEADER = re.compile(
    rf"({_EMAIL_HEADER.pattern}|what is your e-?mail( address)?|user ?name|nutzername|e-?mail-?adres(se)?"
    r"|(adresse|indirizzo|endereço de) e-?mail|adresse de messagerie|(dirección de )?correo electrónico)\W*",
    re.I,
)
_PERSONAL_ID_HEADER = re.compile(r"voter|student|member|employee|user|person", re.I)
_COUNT_HEADER = re.compile(r"((number|no\.?|#) of )?(votes|voters|ballots)|((vote|ballot) )?counts?", re.I)
_VOTER_NAME_HEADERS = (
    _AGENT_HEADER,
    _FIRST_NAME_HEADER,
    _LAST_NAME_HEADER,
    _NAME_HEADER,
    ID_COLUMN_PATTERN,
    _EMAIL_HEADER,
)
# Headers of the columns that describe a response or a respondent. They never name an alternative.
_METADATA_HEADER = re.compile(
    r"(start|completion|last modified) time|total points|(your )?age|(zip|post(al)?) ?code"
    r"|gesamtpunktzahl|total (des points|de puntos|de pontos)|alter|âge|edad|idade|età|leeftijd",
    re.I,
)
# Online forms export a grid question as several columns, each with a header "question [row]".
GRID_HEADER = re.compile(r"(.*)\[(.+)\]")
KEEP_LAST_HINT = "vicinal decide --keep-last to keep each person's last response"


@dataclass(frozen=True, slots=True)
class VoterNames:
    """The voters' names, one per row, and the columns that they were read from. If the table has no names,
    each name is "".
    """

    names: list[str]
    columns: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class Responses:
    """A table with a row for each voter. Rows can be shorter than the header.

    Attributes:
        row_count: the number of filled rows below the header, with those that are left out of ``body``.
        cut_columns: the headings, or else the numbers, of the filled columns that were removed.
        names: the indices of the columns that ``--names`` selects; None if it is not given.
        selected: the indices of the columns that ``--columns`` selects.
        is_export: whether it has the layout of Doodle and Framadate, with no heading above the names.
        is_handmade: whether it has that layout, but a title of several cells, which neither of them writes.
            It is read as a plain table that may have unmarked dates, and a last row of counts.
        may_be_export: whether the file has that layout, but is read as a plain table.
    """

    file: str
    header: list[str]
    body: Rows
    separator: str
    row_count: int
    cut_columns: tuple[str | int, ...] = ()
    names: tuple[int, ...] | None = None
    selected: list[int] = field(default_factory=list)
    is_export: bool = False
    is_handmade: bool = False
    may_be_export: bool = False

    def padded(self) -> Responses:
        """Return the table with a cell in each row for each heading."""
        return replace(self, body=pad_rows(self.header, self.body))

    def column(self, k: int) -> list[str]:
        """Return the cells of a column of a padded table."""
        return [cells[k] for _, cells in self.body]

    def list_other_columns(self) -> dict[int, list[str]]:
        """Return the cells of each column of a padded table, except those that ``--names`` selects."""
        return {k: self.column(k) for k in range(len(self.header)) if k not in (self.names or ())}

    def state_reading(
        self, voters: VoterNames, answers: Sequence[int], cells: str | Mapping[str, float]
    ) -> TableOptions:
        """Return the options that select these columns. They leave the names to the reader if stating them
        would let one address vote twice.
        """
        names = ["" if self.is_export and k == 0 else self.header[k] for k in voters.columns]
        hides_addresses = self.names is None and find_address_column(self) not in (None, *voters.columns)
        return TableOptions(None if hides_addresses else names, [self.header[k] for k in answers], cells)


def pad_rows(header: Sequence[str], body: Rows) -> Rows:
    """Add empty cells to the rows that are shorter than the header."""
    return [(line, cells + [""] * (len(header) - len(cells))) for line, cells in body]


def can_hold_preferences(name: str, cells: Sequence[str]) -> bool:
    """Return whether a column with this header and these cells can hold preferences."""
    if is_name_header(name) or REMARK_COLUMN_PATTERN.fullmatch(name) or _METADATA_HEADER.fullmatch(name):
        return False
    return not holds_only_dates(cells) and not counts_ballots(name, cells)


def counts_ballots(name: str, cells: Sequence[str]) -> bool:
    """Return whether a column with this header and these cells says how many people cast each ballot."""
    return bool(_COUNT_HEADER.fullmatch(name)) and any(map(possible_decimal_marks, cells))


def find_grid_siblings(header: Sequence[str], columns: Sequence[int]) -> list[int]:
    """Return the indices of all columns that belong to the same grid question as one of ``columns``."""
    question = {k: match[1] for k, name in enumerate(header) if (match := GRID_HEADER.fullmatch(name))}
    asked = {question[k] for k in columns if k in question}
    return [k for k in question if question[k] in asked]


def holds_only_dates(cells: Sequence[str]) -> bool:
    """Return whether the cells hold dates or times, and nothing else."""
    return any(cells) and all(DATE_PATTERN.fullmatch(cell) for cell in cells if cell)


def is_name_header(name: str) -> bool:
    """Return whether a header announces the voters' names, ids or addresses."""
    return any(pattern.fullmatch(name) for pattern in _VOTER_NAME_HEADERS)


def find_voter_names(responses: Responses, answers: Sequence[int]) -> VoterNames:
    """Return the voters' names. ``answers`` are the indices of the columns that hold preferences.

    Raises:
        Invalid: if a name is missing or repeated.
    """
    columns = _find_name_columns(responses, answers) if responses.names is None else responses.names
    names = [" ".join(cells[k] for k in columns).strip() for _, cells in responses.body]
    if not columns:
        return VoterNames(names, ())
    heading = responses.header[columns[0]]
    first_lines: dict[str, int] = {}
    for (line, _), name in zip(responses.body, names, strict=True):
        first = first_lines.setdefault(identify_voter(heading, name), line)
        if not name or first != line:
            raise _name_error(responses, heading, name, line, first)
    return VoterNames(names, columns)


def _name_error(responses: Responses, heading: str, name: str, line: int, first_line: int) -> Invalid:
    got = f"{responses.file}, line {line}: got {format_for_error(name)} in column {format_for_error(heading)}"
    expected = "a different name in every row"
    if name:
        got += f", as in line {first_line}"
    if names_somebody(name):
        expected += f", or {KEEP_LAST_HINT}; if these are two people, add an initial or a number to one name"
    if responses.names is None:
        expected += "; vicinal decide --names selects another column"
    return table_error(got, expected)


def list_naming_notices(responses: Responses, answers: Sequence[int], voters: VoterNames) -> list[str]:
    """Return a notice if the voters have no names, although an unread column seems to hold them."""
    if voters.columns or responses.names is not None:
        return []
    notice = "no column names the people, so a second response counts as another person"
    for k, text in enumerate(responses.header):
        cells = [identify_voter(text, cell) for cell in responses.column(k) if cell]
        if k not in answers and _MENTIONS_NAME.search(text) and len(set(cells)) > len(cells) / 2:
            repeated = [name for name, count in Counter(cells).items() if count > 1]
            notice += f'; if {format_for_error(text)} names them, change its header to "Name"'
            if repeated:
                notice += f" (it repeats {format_name_list(repeated)})"
            return [notice]
    return []


def identify_voter(header: str, name: str) -> str:
    """Return a key that is equal for two responses of one person. Ids are compared exactly, whereas "Ann" and
    "ann." are the same name.
    """
    if _AGENT_HEADER.fullmatch(header) or ID_COLUMN_PATTERN.fullmatch(header):
        return name
    return unicodedata.normalize("NFKC", name).casefold().rstrip(".")


def names_somebody(name: str) -> bool:
    """Return whether a cell tells who has responded, unlike an empty one or a form's "anonymous"."""
    return bool(name) and not name.casefold().startswith(("anonym", "anónim", "anonim"))


def may_number_responses(heading: str) -> bool:
    """Return whether a heading is one such as "ID", under which one person may have several numbers."""
    return bool(ID_COLUMN_PATTERN.fullmatch(heading)) and not _PERSONAL_ID_HEADER.match(heading)


def find_address_column(responses: Responses) -> int | None:
    """Return the column with the respondents' own email addresses in a padded table, or None."""
    headed = (k for k, heading in enumerate(responses.header) if _OWN_ADDRESS_HEADER.fullmatch(heading))
    return next((k for k in headed if any("@" in cell for cell in responses.column(k))), None)


def find_identity_columns(responses: Responses) -> tuple[Sequence[int], int | None]:
    """Return the columns that identify a person by their headers or by ``--names``, and the column of email
    addresses.

    Addresses take precedence over the ids with which forms number their responses.
    """
    header = responses.header
    columns = {k: responses.column(k) for k in range(len(header))}
    agent, first, last, name, identifier, _ = _classify_name_columns(header, columns)
    address = find_address_column(responses)
    personal = [k for k in identifier if not may_number_responses(header[k])]
    others = [*personal, *([] if address is None else [address]), *identifier]
    guessed = [*agent, *name][:1] or [*first[:1], *last[:1]] or others[:1]
    if responses.names is None:
        return guessed, address
    numbers_responses = any(
        may_number_responses(header[k]) and _are_all_different(columns[k]) for k in responses.names
    )
    return (guessed if numbers_responses else responses.names), address


def _classify_name_columns(header: Sequence[str], columns: Mapping[int, Sequence[str]]) -> list[list[int]]:
    """Return the filled columns whose headers match each pattern of ``_VOTER_NAME_HEADERS``."""
    agent, first, last, name, identifier, email = (
        [k for k, cells in columns.items() if any(cells) and pattern.fullmatch(header[k])]
        for pattern in _VOTER_NAME_HEADERS
    )
    roles = [k for k in name if _ROLE_HEADER.fullmatch(header[k])]
    proper_names = [columns[k] for k in (*name, *first, *last) if k not in roles]
    questions = [k for k in roles if any(_asks_about_role(columns[k], names) for names in proper_names)]
    return [agent, first, last, [k for k in name if k not in questions], identifier, email]


def _asks_about_role(cells: Sequence[str], names: Sequence[str]) -> bool:
    """Return whether a column such as "Member" or "Student" is a question in a form that also has a column of
    ``names``. It then holds yes and no, or categories that several people share.
    """
    answers = set(cells)
    if all(parse_approval_mark(cell) is not None for cell in answers):
        return True
    return 2 * len(answers) <= len(set(names))


def _find_name_columns(responses: Responses, answers: Sequence[int]) -> tuple[int, ...]:
    """Return the indices of the columns that name the voters: the single most suitable column, or the two
    columns of first and last names. Return an empty tuple if there is no such column.
    """
    header = responses.header
    others = {k: responses.column(k) for k in range(len(header)) if k not in answers}
    agent, first, last, name, identifier, email = _classify_name_columns(header, others)
    if first and last and not agent and not name:
        return first[0], last[0]
    # Use an email column only if it holds addresses. Microsoft Forms fills the column with "anonymous" if it
    # does not record them.
    email = [k for k in email if all("@" in cell for cell in others[k])]
    leading = [
        k for k in others if k < min(answers, default=1) and can_hold_preferences(header[k], others[k])
    ]
    distinct = [k for k in sorted([*leading, *first, *last]) if _are_all_different(others[k])]
    if responses.is_handmade and 0 in distinct:
        # As in Doodle's export, a repeated "Room no." beside the names is an answer, and no second response.
        identifier = [k for k in identifier if _are_all_different(others[k])]
    # A form's own numbers must not hide that a member has answered twice.
    personal = [k for k in identifier if not may_number_responses(header[k])]
    repeated = [k for k in personal[:1] if _repeats_a_name(others[k])]
    return tuple([*agent, *name, *repeated, *identifier, *distinct, *email][:1])


def _repeats_a_name(cells: Sequence[str]) -> bool:
    names = list(filter(names_somebody, cells))
    return len(set(names)) < len(names)


def _are_all_different(cells: Sequence[str]) -> bool:
    """Return whether a column under an unknown header, such as "Wer?", has another name in every row."""
    return len(set(map(normalise_name, cells)) - {""}) == len(cells)


def table_error(got: str, expected: str) -> Invalid:
    """Return an exception that describes a problem in the file of preferences."""
    return invalid("environment.file", got, expected)


def cell_error(file: str, line: int, column: str, cell: str, expected: str) -> Invalid:
    """Return an exception that names a cell of the file of preferences."""
    got = f"{file}, line {line}: got {format_for_error(cell)} in column {format_for_error(column)}"
    return table_error(got, expected)
