"""Test which values count as arrays, and how references take their place in nested data."""

import numpy as np
import pytest

from vicinal.node._arrays import references
from vicinal.node._arrays.returned import attach_arrays, detach_arrays
from vicinal.node._values.plain import to_plain


class Buffer:
    def __dlpack__(self):
        raise NotImplementedError


class Tensor(Buffer):
    """Like a tensor of PyTorch that has a gradient, it must be detached first."""

    ndim = 1

    def detach(self):
        return np.array([1.0, -2.0])


def test_only_a_users_function_can_keep_arrays():
    rules = {"mechanism": "async", "function": "module:function"}
    assert references.keeps_arrays(rules)
    for missing in rules:
        assert not references.keeps_arrays({key: value for key, value in rules.items() if key != missing})


def test_arrays_and_tensors_survive_at_any_depth_and_other_values_stay_data():
    plain = [{"array_file": 1}, {"array_file": "name", "more": 1}, {"base64": ""}]
    value = {"deep": [(Tensor(), 3)], "plain": plain, "other": [memoryview(b"a"), np.float32(1)]}
    data = detach_arrays(attach_arrays(to_plain(value)[0]))
    assert len(references.list_files(data)) == 1
    expected = {"deep": [[[1, -2], 3]], "plain": plain, "other": ["61", 1.0]}
    assert not references.is_array(Buffer())
    assert references.summarise_arrays(data, max_entries=2) == expected
    assert "(2,)" in references.summarise_arrays(data, max_entries=1)["deep"][0][0]


@pytest.mark.parametrize("value", [np.array([1.0, np.nan]), {"array_file": "the user's own"}])
def test_a_result_holds_neither_nan_nor_a_false_reference(value):
    with pytest.raises(ValueError, match=r"with NaN|marks a stored array"):
        to_plain([value])
