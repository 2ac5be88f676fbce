"""A user's program whose agents send generated messages of every accepted type, and compute with them."""

import collections
import enum
import hashlib
import random

import numpy as np

from vicinal.mechanisms import Say

ROUNDS = 60
MAX_DEPTH = 3
ARRAY_TYPES = ("bool", "int8", "int16", "int32", "int64", "uint8", "uint16", "uint32", "uint64")
ARRAY_TYPES += ("float16", "float32", "float64")
Point = collections.namedtuple("Point", "x y")


class Phase(enum.StrEnum):
    VOTE = "vote"


class Level(enum.IntEnum):
    HIGH = 2


def draw_array(rng):
    numbers = np.random.default_rng(rng.getrandbits(32))
    shape = rng.choice([(), (0,), (1,), (37,), (40, 30), (3, 4, 5)])
    array = np.asarray(numbers.uniform(0, 100, shape)).astype(rng.choice([*ARRAY_TYPES, *["float64"] * 6]))
    return rng.choice([array, array.T, array[::-2] if shape else array])


LEAVES = {
    "None": lambda rng: None,
    "bool": lambda rng: rng.random() < 0.5,
    "int": lambda rng: rng.choice([0, -1, 2**64 - 1, -(2**63), rng.getrandbits(40)]),
    "float": lambda rng: rng.choice([-0.0, 5e-324, 1e300, rng.random()]),
    "str": lambda rng: rng.choice(["", "é\0", "🙂" * 40]),
    "bytes": lambda rng: rng.randbytes(rng.randrange(4)),
    "bytearray": lambda rng: bytearray(rng.randbytes(2)),
    "enum": lambda rng: rng.choice([Phase.VOTE, Level.HIGH]),
    "NumPy scalar": lambda rng: np.dtype(rng.choice(ARRAY_TYPES)).type(100 * rng.random()),
    "NumPy floats": lambda rng: tuple(np.full(10, rng.random())),
    "array": draw_array,
    "Counter": lambda rng: collections.Counter(rng.choices("abc", k=5)),
}
CONTAINERS = {
    "tuple": tuple,
    "list": list,
    "named tuple": lambda items: Point(items, len(items)),
    "dict": lambda items: dict(zip(("z", "a", b"m"), items, strict=False)),
    "OrderedDict": lambda items: collections.OrderedDict(zip("zam", items, strict=False)),
    "defaultdict": lambda items: collections.defaultdict(int, zip("zam", items, strict=False)),
}


def draw_message(rng, drawn, depth=0):
    """Return a random message, and add the names of its parts to the set ``drawn``."""
    if depth < MAX_DEPTH and rng.random() < 0.5:
        name = rng.choice(list(CONTAINERS))
        message = CONTAINERS[name]([draw_message(rng, drawn, depth + 1) for _ in range(rng.randrange(4))])
    else:
        name = rng.choice([*LEAVES, "array", "array"])
        message = LEAVES[name](rng)
    drawn.add(name)
    return message


def describe(value):
    """Return what a receiver can see of a message: types, order, bits, layout, and a sum in that layout."""
    if isinstance(value, np.ndarray):
        total = value.sum(axis=0, dtype=float) if value.ndim else value
        return (
            value.dtype.str,
            value.shape,
            value.strides,
            value.flags.writeable,
            value.tobytes(),
            total.tobytes(),
        )
    if isinstance(value, dict):
        return type(value).__name__, [describe(item) for item in value.items()]
    if isinstance(value, list | tuple):
        return type(value).__name__, [describe(item) for item in value]
    return type(value).__name__, repr(value)


def multiply_large_matrices(seed):
    """Return a product whose rounding depends on the number of BLAS threads."""
    data = np.random.default_rng(seed).normal(size=(1001, 501)).astype(np.float32)
    return data.T @ (data @ data[0])


def exchange(config):
    drawn = set()
    seen = ""
    for round_ in range(ROUNDS):
        rng = random.Random(f"{config.seed}/{config.agent}/{round_}")
        direct = {j: draw_message(rng, drawn) for j in config.out_neighbours if rng.random() < 0.3}
        # Each message carries a hash of what arrived before, so that a difference is named with its round.
        heard = yield Say((seen, draw_message(rng, drawn)), to=direct)
        seen = hashlib.sha256(repr(describe([dict(heard.messages), dict(heard.direct)])).encode()).hexdigest()
    return {"seen": seen, "drawn": sorted(drawn), "product": multiply_large_matrices(config.seed)}


def compare_modes(seed, threads):
    import os

    import threadpoolctl

    from vicinal.runner.testing import assert_same_in_all_modes

    # OpenBLAS starts no more threads than there are cores.
    for library in threadpoolctl.threadpool_info():
        if library["internal_api"] == "openblas" and len(os.sched_getaffinity(0)) >= threads:
            assert library["num_threads"] == threads
    result = assert_same_in_all_modes(
        [("a", "b"), ("b", "c")],
        exchange,
        seed=seed,
        hosts=1,
        overrides={"record.every": 0, "notices.ignore": ["changed-types"]},
    )
    drawn = {name for value in result.values.values() for name in value["drawn"]}
    assert drawn == {*LEAVES, *CONTAINERS}
