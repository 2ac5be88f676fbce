"""Test that generated YAML means the same to the readers of its versions 1.1 and 1.2."""

import pytest
import yaml

from vicinal._deploy.compose.yaml_writer import dump_yaml


@pytest.mark.parametrize(
    "text", ["089", "1e3", "1E-3", "-.5", "0o17", "0X1f", "1_0e2", "y", "N", "no", "12", "2027-1-5"]
)
def test_a_text_that_looks_like_another_value_is_quoted(text):
    written = dump_yaml({text: text}, "")
    assert written.strip() == f"'{text}': '{text}'"
    assert yaml.safe_load(written) == {text: text}


def test_numbers_and_ordinary_texts_stay_plain():
    written = dump_yaml({"a": [12, 0.5, "1e3x", "node", "64m"]}, "")
    assert written.split() == ["a:", "-", "12", "-", "0.5", "-", "1e3x", "-", "node", "-", "64m"]
