"""Describe what an agent's input may be, part by part, and list the reports that this description names.

The description comes from the type in ``DirectMechanism[T]``. Where that says nothing, as with ``dict``, a
value's own type stands in: a number may be 0, and a truth value may be the other one.
"""

import itertools
import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from vicinal._studies.deviate.input_schema import MAX_COMBINATIONS, InputSchema
from vicinal.interface._false_inputs.input_domain import are_numbered_rankings, has_foreign_sign
from vicinal.interface._false_inputs.input_reshaping import reshape_input

Place = tuple[str | int, ...]


@dataclass(frozen=True, slots=True)
class InputPart:
    """One number, word, truth value, set or list in an input. The items of a list are parts too.

    Attributes:
        place: the keys and indices that lead to it.
        value: its present value.
        choices: the values that the declaration names for it, such as the members of a ``Literal``.
        is_finite: whether it can have no other value. For a list or record: no other length or keys.
        bounds: the smallest and the largest valid number, each None unless it is declared.
        in_record: whether it lies in a record, a tuple, or a list whose items differ in form.
        is_union: whether its type has several members, such as ``float | None``, and is no finite choice.
        is_ranking: whether it is a list that holds no item twice in any true input, or an item of one.
    """

    place: Place
    value: Any
    choices: tuple[object, ...] = ()
    is_finite: bool = False
    bounds: tuple[float | None, float | None] = (None, None)
    in_record: bool = False
    is_union: bool = False
    is_ranking: bool = False

    @property
    def name(self) -> str:
        return ".".join(map(str, self.place)) or "value"

    @property
    def is_number(self) -> bool:
        return type(self.value) in (int, float)

    @property
    def is_amount(self) -> bool:
        """Whether it is a number that can be changed by any step."""
        return self.is_number and not self.is_finite and not self.is_ranking

    @property
    def is_label(self) -> bool:
        """Whether it is a word whose alternatives are unknown."""
        return isinstance(self.value, str) and not self.is_finite

    def list_other_values(self) -> list[object]:
        """Return its other choices. For an amount, these include 0 and its bounds."""
        values = list(self.choices)
        if self.is_amount:
            values += [type(self.value)(0), *(bound for bound in self.bounds if bound is not None)]
        return [value for value in values if not _are_same(value, self.value)]


class DeclaredDomain:
    """The inputs that agents may report.

    Some changes are *doubtful*: the type allows them, but the mechanism's author may rule them out.
    These are a change of a word or truth value in a record, which may be a public role such as buyer or
    seller; a change to a union's member of another form, which may be a role too; a ranking with an item
    twice; and a list of a length that no true input has.

    Args:
        schema: the declaration of an input.
        true_entries: the inputs of all agents, as JSON data.

    Attributes:
        may_have_roles: False if there is nothing else to change, so that a record's words are the report.
    """

    def __init__(self, schema: InputSchema, true_entries: Sequence[object]) -> None:
        self._schema = schema
        self._true_entries = true_entries
        self._true_values: dict[Place, list[Any]] = {}
        # A search asks about one entry for each of its changes, so the latest parts are kept.
        self._latest_parts: list[InputPart] = []
        self.may_have_roles = any(
            any(part.is_number for part in self.list_parts(entry)) or reshape_input(entry, true_entries)
            for entry in true_entries
        )

    def list_parts(self, entry: object) -> list[InputPart]:
        """Return all parts of an entry, each list or record before its items."""
        if not self._latest_parts or self._latest_parts[0].value is not entry:
            self._latest_parts = list(self._walk(InputPart((), entry), self._schema))
        return self._latest_parts

    def list_amounts(self, entry: object) -> list[InputPart]:
        return [part for part in self.list_parts(entry) if part.is_amount]

    def _walk(self, part: InputPart, schema: InputSchema) -> Iterator[InputPart]:
        selected = schema.select(part.value)
        alternatives = schema.list_alternatives()
        is_finite = schema.list_all_members() is not None
        part = replace(part, is_union=len(alternatives) > 1 and not is_finite)
        choices = [member for option in alternatives for member in option.list_members() or ()]
        if isinstance(part.value, bool) and not choices:
            yield replace(part, choices=(False, True), is_finite=True)
            return
        for alternative in alternatives:
            if alternative != selected and alternative.list_members() is None:
                choices += self._list_examples(part.place, schema, alternative)
        if not isinstance(part.value, list | dict) or selected.list_members() is not None:
            yield replace(part, choices=tuple(choices), is_finite=is_finite, bounds=selected.find_bounds())
            return
        is_record = (
            isinstance(part.value, dict) or selected.is_tuple or len(set(map(_form_of, part.value))) > 1
        )
        is_ranking = not is_record and self._holds_rankings(part.place)
        if isinstance(part.value, list) and not is_record and not selected.fixes_shape(part.value):
            choices += _resize(part.value, selected)
        is_finite = not part.is_union and selected.fixes_shape(part.value)
        yield replace(part, choices=tuple(choices), is_finite=is_finite, is_ranking=is_ranking)
        for key, item in part.value.items() if isinstance(part.value, dict) else enumerate(part.value):
            child = InputPart(
                (*part.place, key), item, in_record=part.in_record or is_record, is_ranking=is_ranking
            )
            yield from self._walk(child, selected.child(key))

    def _list_examples(self, place: Place, union: InputSchema, alternative: InputSchema) -> list[object]:
        """Return values from which to explore another member of a union, such as the float of an optional
        field that is None.
        """
        examples = [value for value in self._list_true_values(place) if union.select(value) == alternative]
        if number_type := {"integer": int, "number": float}.get(alternative.keywords.get("type", "")):
            examples += [number_type(x) for x in (0, 1, *alternative.find_bounds()) if x is not None]
        return examples

    def _list_true_values(self, place: Place) -> list[Any]:
        if place not in self._true_values:
            self._true_values[place] = [x for entry in self._true_entries for x in _look_up(entry, place)]
        return self._true_values[place]

    def _holds_rankings(self, place: Place) -> bool:
        lists = [value for value in self._list_true_values(place) if isinstance(value, list)]
        if max(map(len, lists), default=0) < 2:
            return False
        if all(isinstance(item, str) for items in lists for item in items):
            return not any(map(_has_repeats, lists))
        return are_numbered_rankings(lists)

    def list_single_changes(self, entry: object) -> list[object]:
        """Return the entries in which one part has another declared value, and that with all amounts 0."""
        parts = self.list_parts(entry)
        changes = [
            with_values(entry, {part.place: value}) for part in parts for value in part.list_other_values()
        ]
        if zeros := {part.place: type(part.value)(0) for part in parts if part.is_amount and part.value}:
            changes.append(with_values(entry, zeros))
        return changes

    def list_combinations(self, entry: object) -> list[object] | None:
        """Return the entries with each combination of the finite parts' choices, or None for too many."""
        parts = [part for part in self.list_parts(entry) if part.is_finite and part.choices]
        if len(parts) > 1 and math.prod(len(part.choices) for part in parts) > MAX_COMBINATIONS:
            return None
        places = [part.place for part in parts]
        return [
            with_values(entry, dict(zip(places, values, strict=True)))
            for values in itertools.product(*(part.choices for part in parts))
        ]

    def list_declared_entries(self, entry: object) -> list[object]:
        """Return the single changes of an entry, and then the combinations of its choices.

        Most combinations of a ranking's items repeat one. They are left out unless they make a result exact.
        """
        combinations = self.list_combinations(entry) or []
        if not self.is_enumerable(entry):
            for part in self.list_parts(entry):
                if part.is_ranking and isinstance(part.value, list):
                    combinations = [
                        combination
                        for combination in combinations
                        if not _repeats_an_item(combination, part.place)
                    ]
        return [*self.list_single_changes(entry), *combinations]

    def is_enumerable(self, entry: object) -> bool:
        """Return whether ``list_combinations`` gives every valid input."""
        is_finite = all(part.is_finite for part in self.list_parts(entry))
        return is_finite and self.list_combinations(entry) is not None

    def has_choices(self, entry: object) -> bool:
        """Return whether the declaration names another value for a part, other than 0."""
        return any(
            not _are_same(value, part.value)
            for part in self.list_parts(entry)
            for value in (*part.choices, *filter(None, part.bounds))
        )

    def is_doubtful(self, entry: object, changed: object) -> bool:
        """Return whether the change from one entry to the other is doubtful."""
        if self.may_have_roles and self.changes_role(entry, changed):
            return True
        for part in self.list_parts(entry):
            for new in _look_up(changed, part.place) if part.is_union else ():
                if _form_of(new) != _form_of(part.value):
                    return True
            for new in _look_up(changed, part.place) if isinstance(part.value, list) else ():
                if isinstance(new, list) and not part.is_finite:
                    true_lengths = {len(x) for x in self._list_true_values(part.place) if isinstance(x, list)}
                    if len(true_lengths) == 1 and len(new) not in true_lengths:
                        return True
            if part.is_ranking and _repeats_an_item(changed, part.place):
                return True
        return False

    def changes_role(self, entry: object, changed: object) -> bool:
        """Return whether a choice in a record differs, other than that of one number for another."""
        for part in self.list_parts(entry):
            for new in _look_up(changed, part.place) if part.in_record and part.choices else ():
                is_numeric = part.is_number and type(new) in (int, float)
                if not is_numeric and not _are_same(new, part.value):
                    return True
        return False

    def has_undeclared_sign(self, entry: object) -> bool:
        """Return whether a number has a sign that no true input has, and no bound or choice admits."""
        declared = {}
        for part in self.list_parts(entry):
            if part.is_number and (part.value in part.choices or part.bounds[part.value > 0] is not None):
                declared[part.place] = 0
        return has_foreign_sign(with_values(entry, declared), self._true_entries)


def with_values(entry: Any, values: Mapping[Place, object]) -> object:
    """Return a copy of JSON data with other values at the given places."""
    for place, value in values.items():
        entry = _with_value(entry, place, value)
    return entry


def _with_value(entry: Any, place: Place, value: object) -> object:
    if not place:
        return value
    changed = entry.copy()
    changed[place[0]] = _with_value(entry[place[0]], place[1:], value)
    return changed


def _look_up(entry: Any, place: Place) -> list[Any]:
    """Return the value at a place as a list of one item, or an empty list if there is no such place."""
    for key in place:
        keys: Iterable[object] = range(len(entry)) if isinstance(entry, list) else ()
        if key not in (entry if isinstance(entry, dict) else keys):
            return []
        entry = entry[key]
    return [entry]


def _resize(items: list[Any], schema: InputSchema) -> list[object]:
    """Return a list of declared words with one item less or more. Other lists keep their length."""
    words = schema.child(0).list_all_members() or []
    if not words or not all(isinstance(word, str) for word in words):
        return []
    shorter: list[object] = [[*items[:k], *items[k + 1 :]] for k in range(len(items))]
    return shorter + [[*items, word] for word in words if word not in items]


def _form_of(value: object) -> object:
    """Return the keys of a record, or whether a value is a list, a number or a choice such as a word."""
    if isinstance(value, dict):
        return frozenset(value)
    if isinstance(value, list):
        return "list"
    return "number" if type(value) in (int, float) else "choice"


def _repeats_an_item(entry: object, place: Place) -> bool:
    return any(isinstance(items, list) and _has_repeats(items) for items in _look_up(entry, place))


def _has_repeats(items: Sequence[object]) -> bool:
    return any(item in items[:k] for k, item in enumerate(items))


def _are_same(first: object, second: object) -> bool:
    """Return whether two values are equal, where True is not the number 1."""
    return first == second and isinstance(first, bool) == isinstance(second, bool)
