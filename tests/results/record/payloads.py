"""Encode telemetry as an agent does, with any field replaced or added."""

import numpy as np

from vicinal.broker.codec import pack


def payload(columns=("allocation", "price"), rounds=(3, 4), values=None, last=False, **other) -> bytes:
    n = len(rounds)
    fields = {
        "version": 2,
        "incarnation": 0,
        "epoch": 0,
        "origin": 0,
        "floor": 0,
        "first": 0,
        "last": last,
        "columns": tuple(columns),
        "rounds": np.array(rounds, float),
        "times": 1e9 + np.arange(n, dtype=float),
        "values": np.arange(n * len(columns), dtype=float).reshape(n, len(columns))
        if values is None
        else values,
        **other,
    }
    return pack(tuple(fields.values()), typed_arrays=True)
