"""Carry the arrays that an agent returns in its final report to another process."""

import base64
from typing import Any

import numpy as np

from vicinal.node._arrays import references
from vicinal.node._arrays.array_file import ArrayFile, ArrayFileError
from vicinal.node._arrays.references import KEY

_ATTACHMENT_KEYS = {KEY, "dtype", "shape", "base64"}


def attach_arrays(value: Any) -> Any:
    """Return a result or a configuration as JSON data that includes the content of its arrays."""
    return references.convert_files(value, _encode_attachment)


def detach_arrays(value: Any) -> Any:
    """Undo ``attach_arrays``. Raise ``ArrayFileError`` if some content does not match its name."""
    return references.replace_parts(value, _is_attachment, _decode_attachment)


def count_encoding_overhead(result: object) -> int:
    """Return the bytes by which Base64 has enlarged the arrays in the output of ``attach_arrays``."""
    return sum(len(part["base64"]) // 4 for part in references.find_parts(result, _is_attachment))


def _is_attachment(value: object) -> bool:
    return isinstance(value, dict) and value.keys() == _ATTACHMENT_KEYS


def _encode_attachment(file: ArrayFile) -> dict[str, object]:
    array = file.read()
    content = base64.b64encode(array.tobytes()).decode()
    return {KEY: str(file), "dtype": array.dtype.str, "shape": list(array.shape), "base64": content}


def _decode_attachment(attachment: dict[str, Any], place: str) -> dict[str, ArrayFile]:
    problem = f"the array {place.lstrip('.')} was damaged on its way"
    try:
        entries = np.frombuffer(base64.b64decode(attachment["base64"]), np.dtype(attachment["dtype"]))
        file = ArrayFile.in_memory(entries.reshape(attachment["shape"]))
    except (TypeError, ValueError, SyntaxError) as error:
        raise ArrayFileError(problem) from error
    if file != attachment[KEY]:
        raise ArrayFileError(problem)
    return {KEY: file}
