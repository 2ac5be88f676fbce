import numpy as np
import pytest

from vicinal.broker import codec
from vicinal.broker._body_size import measure_body

TYPED = codec.WireFormat(typed_arrays=True)


@pytest.mark.parametrize("dtype", ["u1", ">f4", "f8"])
@pytest.mark.parametrize("shape", [(65_535,), (65_536,), (300, 300), (2, 2, 2, 2, 5000)])
def test_the_measured_size_is_that_of_the_encoding(dtype, shape):
    array = np.ones(shape, dtype).T
    for body in (array, (array, 3), {"layers": [array, array[:1], "text"]}, [[[[array]]]]):
        assert measure_body(body, TYPED) == len(codec.encode_body(body, TYPED))


def test_measuring_refuses_what_encoding_refuses():
    with pytest.raises(ValueError, match="not finite"):
        measure_body((np.full(70_000, np.nan),), TYPED)
    with pytest.raises(TypeError, match="cannot encode"):
        measure_body(np.ones(70_000, np.float32), codec.STANDARD_FORMAT)
