"""Read from a function's bytecode what it does with each name.

To decide whether a variable needs a copy, vicinal must know whether code changes it, reads it, or only adds
to it. The instructions that follow the load of a name tell that. They are easy to find, because all
instructions for an expression such as ``curves[i].append(x)`` begin at the same line and column.

These instructions are written as a short text, the *tail* of the use, which regular expressions can classify.
The tail of ``curves`` above is ``G.append (;``: get an item, get the attribute ``append``, call it, and
discard the result. ``_LETTERS`` has the alphabet, and ``?`` stands for any other instruction.

A use that is not recognised is assumed to change the value and to depend on it, so each agent gets a copy.
"""

import dis
import functools
import itertools
import re
from collections import Counter, defaultdict
from collections.abc import Container, Iterator, Sequence
from types import CodeType
from typing import Literal, NamedTuple

from vicinal.node._user_code.nested_code import list_nested_code

type Scope = Literal["global", "cell", "local", "attribute"]

_SCOPES: dict[str, Scope] = {
    "GLOBAL": "global",
    "NAME": "global",
    "DEREF": "cell",
    "FAST": "local",
    "ATTR": "attribute",
}
_IGNORED_OPERATIONS = ("COPY", "SWAP", "PUSH_NULL", "EXTENDED_ARG", "NOT_TAKEN")
_LETTERS = {
    **dict.fromkeys(("CALL", "CALL_KW", "CALL_FUNCTION_EX"), "("),
    **dict.fromkeys(("STORE_SUBSCR", "STORE_SLICE", "STORE_ATTR"), "S"),
    **dict.fromkeys(("STORE_GLOBAL", "STORE_DEREF"), "="),
    **dict.fromkeys(("GET_ITER", "TO_BOOL", "UNPACK_SEQUENCE"), "I"),
    **dict.fromkeys(("POP_JUMP_IF_NONE", "POP_JUMP_IF_NOT_NONE"), "N"),
    "POP_TOP": ";",
    "RETURN_VALUE": "R",  # of a lambda
    "BINARY_SLICE": "G",
    "DELETE_SUBSCR": "D",
}  # also "G" gets an item, "A" is an operator such as `+=`, and ".name " gets an attribute
ADDING_METHODS = ("append", "appendleft", "add", "extend", "update", "put", "put_nowait")
_STORING_METHODS = {f".{name} " for name in (*ADDING_METHODS, "setdefault")}
# "H" replaces "(" if one of those methods is given a variable's value, which its owner may still read.
_STEP = r"G|\.setdefault [(H]|\.\w+ "
_PATH = rf"(?:{_STEP})*?"
# A call that can return an entry, or raise because of one, reads the value. These calls do neither.
_ADDS = rf"\.(?:{'|'.join(ADDING_METHODS)}|clear|discard|set) [(H]"
_READS_AND_WRITES = r"\.(?:pop\w*|remove|setdefault|insert|sort|reverse|fill) [(H]"
_ADDITION = re.compile(rf"({_PATH})({_ADDS}[;R]|\.setdefault [(H];|\.(?:append|appendleft|extend) |A[S=]|S)")
_WRITE = re.compile(rf"{_PATH}(?:{_ADDS}|{_READS_AND_WRITES}|A[S=]|S|D)")
_LOOK = re.compile(r"G(?!AS)|I|N|\.(?:get|items|keys|values|index|count|copy) \(")
_SUM = re.compile(r"(?:G|\.get \()?\?+")
_LOOKING_FUNCTIONS = {"len", "sum", "min", "max", "sorted", "list", "tuple", "set", "dict", "enumerate"}


class Use(NamedTuple):
    """One mention of a name.

    Attributes:
        owner: for an attribute, the name before the dot, or "" if there is none.
        tail: what is done with the value, in the letters of this module, or "=" for an assignment.
        stores_literal: whether it assigns a new object, such as ``[]``, to which no other name refers.
        site: the code in which it stands, and its line and column.
        passed_to: if it is an argument, the name of the called function, and the position or keyword.
        stored_as: if it is assigned to an attribute of ``self``, the name of that attribute.
        alias: if it is assigned to a local variable, the name of that variable.
        self_class: if a method assigns to an attribute of ``self``, the qualified name of its class.
    """

    scope: Scope
    name: str
    owner: str = ""
    tail: str = "?"
    stores_literal: bool = False
    site: tuple[CodeType, tuple[int, int]] | None = None
    passed_to: tuple[str, int | str] | None = None
    stored_as: str | None = None
    alias: str | None = None
    self_class: str | None = None

    def is_about(self, owners: Container[str], classes: Container[str]) -> bool:
        """Return whether this is an attribute of one of the ``owners``, or of ``self`` in the ``classes``."""
        return self.owner in owners if self.self_class is None else self.self_class in classes

    def followed_by(self, inner: Use) -> Use:
        """Combine this use with a later use of the variable or parameter that receives its value."""
        return inner._replace(
            scope=self.scope,
            name=self.name,
            owner=self.owner,
            self_class=self.self_class,
            tail=self.tail + inner.tail,
        )

    @property
    def assigns(self) -> bool:
        """Whether it gives the variable another value, or deletes it."""
        return self.tail == "="

    @property
    def adds(self) -> bool:
        """Whether it changes the variable or its value without reading anything, as ``append`` does."""
        return self.assigns or bool(_ADDITION.match(self.tail))

    @property
    def writes(self) -> bool:
        """Whether the bytecode shows that it changes the variable or its value."""
        return self.assigns or bool(_WRITE.match(self.tail))

    @property
    def looks(self) -> bool:
        """Whether it only reads a container, as by indexing or iterating, and does not pass it on."""
        return bool(_LOOK.match(self.tail))


def only_add(uses: Sequence[Use]) -> bool:
    """Return whether code only adds to a variable, so that no agent can learn what another has added."""
    changed, stored_in = set[str](), set[str]()  # the beginnings of tails, which lead to parts of the value
    for use in uses:
        if use.assigns or (use.tail == "N" and not any(x.assigns for x in uses)):
            continue
        if not (addition := _ADDITION.match(use.tail)):
            return False
        path, action = re.sub(r"\.setdefault [(H]", "G", addition[1]), addition[2]
        if not action.startswith("A"):
            changed.add(path)
        if ".setdefault H" in addition[1]:
            return False
        if action.endswith(("H;", "HR")) or (action == "S" and not use.stores_literal):
            stored_in.add(path)
    # After `box = mine` or `boxes[i] = mine`, another agent that adds to the box would change this agent's
    # `mine`.
    if changed and any(use.assigns and not use.stores_literal for use in uses):
        return False
    return bool(uses) and not any(x != path and x.startswith(path) for x in changed for path in stored_in)


@functools.lru_cache(maxsize=4096)
def list_uses(function_code: CodeType) -> list[Use]:
    """Return the mentions of all variables and attributes, also those in inner functions.

    After ``mine = log[i]``, a use of ``mine`` counts as one of ``log``, unless ``mine`` gets another value.
    """
    uses = [use for code in list_nested_code(function_code) for use in _list_own_uses(code)]
    local = [use for use in uses if use.scope in ("local", "cell")]
    assignments = Counter(use.name for use in local if use.assigns)

    def follow(use: Use, seen: frozenset[str]) -> list[Use]:
        if use.alias is None or use.alias in seen or assignments[use.alias] > 1:
            return [use]
        later = (x for x in local if x.name == use.alias and not x.assigns)
        return [use.followed_by(y) for x in later for y in follow(x, seen | {use.alias})] or [use]

    return [x for use in uses for x in follow(use, frozenset(function_code.co_freevars))]


def _list_own_uses(code: CodeType) -> Iterator[Use]:
    instructions = _list_instructions(code)
    chains = defaultdict[object, list[int]](list)
    for k, instruction in enumerate(instructions):
        chains[_find_start(instruction) or k].append(k)
    for chain in chains.values():
        letters = [_spell(instructions[k]) for k in chain]
        for index, (method, call) in enumerate(itertools.pairwise(letters), 1):
            is_held = re.match("LOAD_(FAST|DEREF|GLOBAL|ATTR)", instructions[chain[index] - 1].opname)
            if method in _STORING_METHODS and call == "(" and is_held:
                letters[index] = "H"
        before = instructions[chain[0] - 1]
        stores_literal = "A" in letters or before.opname.startswith(("LOAD_CONST", "LOAD_SMALL", "BUILD_"))
        for index, k in enumerate(chain):
            instruction = instructions[k]
            verb, scope, *_ = (*instruction.opname.replace("IMPORT_FROM", "LOAD_ATTR").split("_"), "")
            if verb not in ("LOAD", "STORE", "DELETE") or scope not in _SCOPES:
                continue
            tail = "="
            if verb == "LOAD":
                tail = "I" if _is_looked_into(instructions, k) else "".join(letters[index + 1 :])
            if _SUM.fullmatch(tail) and _is_stored_back(instructions, chain[-1], instruction):
                continue  # the assignment has its own entry
            first = index - 2 if letters[index - 1] == "A" else index  # in `a.b += 1`, where `b` is loaded
            owner = instructions[chain[first - 1] if first > 0 else chain[0] - 1].argval
            if letters[:first][-2:] == [".channel ", "("]:  # unlike another call, it cannot return a class
                owner = "channel()"
            is_passed_on = re.fullmatch(_PATH, tail)
            yield Use(
                _SCOPES[scope],
                instruction.argval,
                owner if type(owner) is str else "",
                tail,
                stores_literal,
                (code, start) if (start := _find_start(instruction)) else None,
                _find_callee(instructions, chain[-1]) if is_passed_on else None,
                _find_attribute_of_self(instructions, chain[-1]) if is_passed_on else None,
                _find_alias(instructions, chain[-1]) if is_passed_on else None,
            )


def _is_stored_back(instructions: Sequence[dis.Instruction], end: int, load: dis.Instruction) -> bool:
    """Return whether a sum is stored where it was read, as in ``counts[key] = counts.get(key, 0) + 1``.

    Args:
        end: the index of the sum's last instruction.
    """
    stores = [x for x in instructions if x.opname.startswith("STORE") and x.line_number == load.line_number]
    target = instructions[end + 1 : end + 2 + (load.opname == "LOAD_ATTR")]
    return len(stores) == 1 and target[-1].argval == load.argval


def _find_alias(instructions: Sequence[dis.Instruction], k: int) -> str | None:
    match instructions[k : k + 2]:
        # In `f(x := log)`, a COPY instruction lies between the two, and the value is also passed on.
        case [value, store] if store.opname in ("STORE_FAST", "STORE_DEREF"):
            return str(store.argval) if store.offset == value.end_offset else None
    return None


def _find_attribute_of_self(instructions: Sequence[dis.Instruction], k: int) -> str | None:
    match instructions[k + 1 : k + 3]:
        case [owner, store] if owner.argval == "self" and store.opname == "STORE_ATTR":
            return str(store.argval)
    return None


def _find_callee(instructions: Sequence[dis.Instruction], k: int) -> tuple[str, int | str] | None:
    """Return the name that is called with the value of instruction k, and its position or keyword."""
    starts = [_find_start(instruction) for instruction in instructions]
    if (start := starts[k] or starts[k - 1]) is None:
        return None
    # The value is consumed by the next instruction that does not begin after it in the source.
    end = next((j for j in range(k + 1, len(starts)) if (x := starts[j]) is not None and x <= start), k)
    end += instructions[end].opname == "LOAD_CONST"  # the keywords of a call begin where it does
    call = instructions[end]
    if call.opname not in ("CALL", "CALL_KW"):
        return None
    *callee, _ = (
        x for x, other in zip(instructions[: end + 1], starts, strict=False) if other == starts[end]
    )
    keywords = instructions[end - 1].argval if call.opname == "CALL_KW" else ()
    if len(callee) != 1 + bool(keywords) or callee[0].opname not in ("LOAD_GLOBAL", "LOAD_DEREF"):
        return None
    later = 0  # count the arguments after this one, going backwards from the call
    j = end - 1 - bool(keywords)
    while j > k:
        first = j if starts[j] is None else starts.index(starts[j], k)
        if not instructions[first].opname.startswith(("LOAD", "BUILD")):
            return None
        j = first - 1
        later += 1
    return callee[0].argval, keywords[-1 - later] if later < len(keywords) else call.argval - 1 - later


def _list_instructions(code: CodeType) -> list[dis.Instruction]:
    """Return the instructions that matter. One that handles two local variables is split in two."""
    instructions = []
    pairs = itertools.pairwise([*dis.get_instructions(code), None])
    # In `table or {}`, keep the COPY before TO_BOOL. It shows that the value is used after the test.
    fused = [
        x for x, y in pairs if x and (x.opname not in _IGNORED_OPERATIONS or (y and y.opname == "TO_BOOL"))
    ]
    loaded_at = {_find_start(x) for x in fused if re.match("LOAD_(?!ATTR)", x.opname)}
    for k, instruction in enumerate(fused):
        operations = re.findall(r"[A-Z]+_FAST", instruction.opname)
        if len(operations) < 2:
            instructions.append(instruction)
            continue
        first, second = instruction.argval
        # The second variable has no source position of its own. In `table[key] = x`, take that of the
        # assignment, at which no other load begins.
        later = (x for x in fused[k + 1 : k + 6] if _find_start(x) not in loaded_at)
        positions = next((x.positions for x in later if _spell(x) != "?"), None)
        instructions += [
            instruction._replace(opname=operations[0], argval=first),
            instruction._replace(opname=operations[1], argval=second, positions=positions),
        ]
    return instructions


def _find_start(instruction: dis.Instruction) -> tuple[int, int] | None:
    positions = instruction.positions
    if positions is None or positions.lineno is None or positions.col_offset is None:
        return None
    return positions.lineno, positions.col_offset


def _spell(instruction: dis.Instruction) -> str:
    if instruction.opname == "LOAD_ATTR":
        return f".{instruction.argval} "
    if instruction.opname != "BINARY_OP":
        return _LETTERS.get(instruction.opname, "?")
    if instruction.argrepr == "[]":
        return "G"
    return "A" if instruction.argrepr.endswith("=") else "?"


def _is_looked_into(instructions: Sequence[dis.Instruction], k: int) -> bool:
    """Recognise ``x in table`` and ``len(table)``."""
    before, after = instructions[k - 1], instructions[k + 1]
    is_only_argument = after.opname == "CALL" and after.arg == 1 and before.opname == "LOAD_GLOBAL"
    return after.opname == "CONTAINS_OP" or (is_only_argument and before.argval in _LOOKING_FUNCTIONS)
