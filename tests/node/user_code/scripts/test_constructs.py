"""Test that a script's ordinary constructs give the same result in a new process, on every Python."""

import base64
import json
import subprocess
import sys
from dataclasses import asdict

import pytest

from tests.runner.user_module import user_module as user_module
from vicinal.node._user_code.scripts.copying import copy_script_code

IMPORTS = """
import abc, collections, contextlib, copyreg, enum, operator, re
from dataclasses import dataclass, field, fields, replace
from typing import *
"""
# Each construct has its definitions, and an expression that uses them.
CONSTRUCTS = {
    "static method": ("class C:\n @staticmethod\n def g(x: int): return x + 1", "C.g(1)"),
    "cached static method": (
        "class C:\n @staticmethod\n @functools.cache\n def g(x: int): return x",
        "C.g(1)",
    ),
    "class method": ("class C:\n @classmethod\n def g(cls) -> str: return cls.__name__", "C.g()"),
    "__new__": ("class C(int):\n def __new__(cls): return super().__new__(cls, 4)", "C()"),
    "property": ("class C:\n @property\n def x(self) -> int: return 2", "C().x"),
    "slots": ("class C:\n __slots__ = ('x',)\n x: int\nc = C(); c.x = 3", "c.x"),
    "abstract class": (
        (
            "class B(abc.ABC):\n x: int\n @abc.abstractmethod\n def g(self): return 1\n"
            "class C(B):\n def g(self): return super().g() + 1"
        ),
        "C().g(), B.__annotations__, C.__annotations__",
    ),
    "metaclass": ("class M(type):\n y: str = 'y'\nclass C(metaclass=M):\n x: int", "C.y, C.__annotations__"),
    "nested class": ("class C:\n class D:\n  x: int = 2\n d: D", "C.__annotations__['d'].x"),
    "ordering": ("@functools.total_ordering\nclass C:\n def __lt__(self, other): return True", "C() >= C()"),
    "exception": ("class E(ValueError): pass\ne = E(1)", "e"),
    "callable object": ("class C:\n def __call__(self): return 5\nc = C()", "c()"),
    "subclass of dict": ("class C(dict): pass\nc = C(a=1); c.x = 2", "c, c.x"),
    "registered reducer": (
        (
            "class C:\n def __call__(self): return 5\n def __reduce__(self): raise TypeError\n"
            "copyreg.pickle(C, lambda c: (C, ()))\nc = C()"
        ),
        "c()",
    ),
    "enum": ("class C(enum.Enum):\n A: int = 1\n @staticmethod\n def g(): return C.A", "C.g()"),
    "flag": ("class C(enum.IntFlag):\n A = 1\n B = 2", "int(C.A | C.B)"),
    "dataclass": (
        "@dataclass(frozen=True, slots=True)\nclass C:\n x: int\n y: list[int] = field(default_factory=list)",
        "replace(C(1), x=2), [x.type for x in fields(C)], C.__annotations__",
    ),
    "named tuple": ("class C(NamedTuple):\n x: int = 1", "C()._replace(x=2), C.__annotations__"),
    "untyped named tuple": ("C = collections.namedtuple('C', 'x y')", "C(1, 2)"),
    "typed dict": ("class C(TypedDict):\n x: int", "C(x=1), C.__annotations__"),
    "protocol": ("@runtime_checkable\nclass C(Protocol):\n real: int", "isinstance(1, C), isinstance('', C)"),
    "generic class": ("T = TypeVar('T')\nclass C(Generic[T]):\n x: T = 1\nD = C[int]", "D().x"),
    "class hints": ("class C:\n x: float = 0.25\n y: int | None", "C.__annotations__, get_type_hints(C)"),
    "quoted hint": ("def g(x: Optional['int']): pass", "get_type_hints(g)"),
    "function hints": (
        "def g(x: int = 1, *, y: float = 2): return x + y\ng.z = 3",
        "g(), g.z, g.__annotations__",
    ),
    "decorator": (
        "def twice(g): return functools.wraps(g)(lambda x: 2 * g(x))\n@twice\ndef g(x: int): return x",
        "g(2), g.__name__, g.__annotations__",
    ),
    "context manager": ("@contextlib.contextmanager\ndef g() -> Iterator[int]: yield 3", "g().__enter__()"),
    "library objects": (
        "d = collections.defaultdict(lambda: 'ab'); p = re.compile('b'); g = operator.itemgetter(0)",
        "p.findall(g(d))",
    ),
    "vectorised function": ("@np.vectorize\ndef g(x: int): return x + 1", "g([1, 2])"),
    "type parameters": ("class C[T]:\n x: T\n def g[U](self, x: U) -> U: return x", "C[int]().g(1)"),
    "cached property": ("class C:\n @functools.cached_property\n def x(self): return 2", "C().x"),
    "partial method": (
        "class C:\n def g(self, x): return x\n h = functools.partialmethod(g, 3)",
        "C().h()",
    ),
    "type alias": ("type A = list[int]\ndef g(x: A): return x", "g.__annotations__['x'].__value__, A"),
    "recursive alias": ("type A = int | list[A]", "A.__value__, A.__value__.__args__[1].__args__[0] is A"),
    "generic alias": (
        "type A[T, *Ts, **P] = T | list[A[T, *Ts, P]]",
        "A[int].__origin__ is A, A.__type_params__, A.__value__.__args__[0] is A.__type_params__[0]",
    ),
    "parameter specification": ("def g[**P, *Ts](*x: P.args, **y: P.kwargs) -> tuple[*Ts]: return x", "g(1)"),
    "alias of an undefined name": ("type A = Missing", "A.__name__, A.__module__"),
    "undefined hint": ("def g(x: Missing[int]) -> int: return x", "g(1)"),
    "undefined hint of a class": (
        "from annotationlib import get_annotations, Format\nclass C:\n x: Missing\n y: int",
        "get_annotations(C, format=Format.FORWARDREF)['y']",
    ),
    "undefined hint of a field": ("@dataclass\nclass C:\n x: list[Missing]", "C(1)"),
    "undefined hint of a tuple": ("class C(NamedTuple):\n x: Missing\n y: C = None", "C(1)"),
    "undefined hint of a dict": ("class C(TypedDict):\n x: Missing", "C(x=1)"),
    "failing hints": ("class C:\n x: np.missing = 1\nclass D:\n x: 1 / 0 = 2", "C.x, D.x"),
    "recursive dataclass": ("@dataclass\nclass C:\n parent: C | None = None", "C(C())"),
    "mutual hints": ("class C:\n d: D\nclass D:\n c: C", "C.__annotations__['d'].__annotations__"),
    "class hints that cannot be copied": (
        "type A = int\nN = NewType('N', int)\nclass C:\n a: A\n n: list[N]\n x: int",
        "list(C.__annotations__), C.__annotations__['x']",
    ),
}

RECEIVER = """
import json, sys
from vicinal.node._user_code.script_copy import ScriptCopy
for name, copy in json.load(sys.stdin).items():
    print(name, file=sys.stderr)
    print(name, ScriptCopy(**copy).load()["__main__:f"]())
"""
USES_ALIAS = "def f(x: Values = 1): return x"


@pytest.mark.processes
def test_ordinary_constructs_give_the_same_result_in_a_new_process(script):
    copies = {}
    expected = []
    for name, (definitions, expression) in CONSTRUCTS.items():
        main = script(f"{IMPORTS}{definitions}\ndef f(): return {expression}")
        copies[name] = asdict(copy_script_code(["__main__:f"]))  # before `f` evaluates any hint
        expected.append(f"{name} {main.f()}")
    done = subprocess.run(
        [sys.executable, "-c", RECEIVER],
        input=json.dumps(copies),
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.stdout.splitlines() == expected, done.stderr


def test_a_type_statement_of_a_module_is_imported_and_not_copied(script, user_module):
    module = user_module("type Values = list[int]")
    script(f"from {module.__name__} import Values\n{USES_ALIAS}")
    assert copy_script_code(["__main__:f"]).load()["__main__:f"].__annotations__ == {"x": module.Values}


@pytest.mark.parametrize("source", ["@dataclass\nclass f:\n parent: f", "class f:\n judge: Judge"])
def test_a_hint_does_not_bring_the_inputs_of_all_agents(script, source):
    main = script(f"{IMPORTS}BIDS = ['secret bid']\nclass Judge:\n bids = BIDS\n{source}")
    copy = copy_script_code(["__main__:f"], input_tables=[main.BIDS])
    assert b"secret bid" not in base64.b64decode(copy.data)


def test_a_temporary_copy_leaves_the_hints_of_the_original_deferred(script):
    main = script("class f:\n x: Later")
    with copy_script_code(["__main__:f"]).install_temporarily():
        pass
    main.Later = int
    assert main.f.__annotations__ == {"x": int}
