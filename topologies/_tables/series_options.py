"""The keys of a time series in a scenario or a network file."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any, Literal

from pydantic import BaseModel, Field, ValidationError

from vicinal.interface.errors import did_you_mean, format_for_error, format_name_list, invalid
from vicinal.topologies._tables.table_file import TableFile
from vicinal.topologies._tables.table_times import EXPECTED_TIME_FORMATS
from vicinal.topologies._tables.time_zones import EXPECTED_ZONE

_SOURCE_KEYS = ("file", "data", "values")


class SeriesOptions(BaseModel):
    """The keys of a series in a scenario or a network file."""

    model_config = TableFile.model_config

    file: str | None = Field(default=None, description="the path of a CSV file or an .xlsx workbook")
    data: Any = Field(default=None, description="a data frame, a Series, or a table of time = value")
    values: list[float] | None = Field(
        default=None,
        min_length=1,
        title="the values of a series without a file, from `start` and `every` seconds apart",
        description="a list of finite numbers",
    )
    start: Any = Field(
        default=None, title="the time of the first of `values`", description=EXPECTED_TIME_FORMATS
    )
    every: float | None = Field(
        default=None,
        ge=0.001,
        le=1e9,
        title="the time between two of `values`",
        description="a number of seconds from 0.001 to 1e9",
    )
    repeat: bool = Field(
        default=False, title="whether the series repeats, by the local clock", description="true or false"
    )
    timezone: str | None = Field(
        default=None,
        title="the zone of this series' times; by default that of the data, or `environment.timezone`",
        description=EXPECTED_ZONE,
    )
    column: str | None = Field(
        default=None,
        title="a unique part of the name is enough; by default the agent's, or the only column of numbers",
        description="the name of the column of values",
    )
    where: dict[str, str | int] = Field(
        default={},
        title="the rows to read; whole words of a cell are enough if no cell equals the value",
        description="a table of column = value",
    )
    stamps: Literal["start", "end"] | None = Field(
        default=None,
        title="whether a row's time is its start, the default, or its end, as with many meters",
        description='"start" or "end"',
    )
    gaps: Literal["previous", "zero"] | None = Field(
        default=None,
        title="what a time without a value gets; by default the previous value, but an agent's power is zero "
        "while another register counts",
        description='"previous" or "zero"',
    )
    day_first: bool | None = Field(
        default=None, title="whether 1/5/2027 is in May; by default detected", description="true or false"
    )
    unit: str | None = Field(
        default=None,
        title="the unit of the values; by default the one that the file states, or else nothing is converted",
        description="a unit such as EUR/MWh, ct/kWh, W or kWh",
    )
    per: Literal["Wh", "kWh", "MWh"] = Field(
        default="kWh",
        title="the scenario's unit of energy, to which `unit` is converted",
        description='"Wh", "kWh" or "MWh"',
    )
    scale: float = Field(
        default=1.0,
        title="a factor on the converted values; -1 turns solar output into a load",
        description="a finite number",
    )
    add: float = Field(
        default=0.0, title="a number that is added after `scale`", description="a finite number"
    )
    decimal: Literal[".", ","] | None = Field(default=None, description='the decimal mark, "." or ","')
    encoding: str | None = Field(default=None, min_length=1, description='an encoding such as "cp1252"')
    sheet: str | None = Field(default=None, description="the name of a worksheet")


def read_options(key: str, value: Any) -> SeriesOptions:
    """Return the keys of a series in any of its forms. Raise ``Invalid``."""
    if isinstance(value, str | Path):
        value = {"file": value}
    elif not isinstance(value, Mapping) or (value and all(str(name)[:1].isdigit() for name in value)):
        value = {"data": value}
    fields = SeriesOptions.model_fields
    try:
        options = SeriesOptions.model_validate(
            {k: str(x) if isinstance(x, Path) else x for k, x in value.items()}
        )
    except ValidationError as error:
        name = str(error.errors()[0]["loc"][0])
        known = f"only the keys {', '.join(fields)}{did_you_mean(name, fields)}"
        expected = str(fields[name].description) if name in fields else known
        raise invalid(f"{key}.{name}", f"got {format_for_error(value[name])}", expected) from None
    if sum(getattr(options, name) is not None for name in _SOURCE_KEYS) != 1:
        got = f"got the keys {format_name_list(list(value)) or '(none)'}"
        raise invalid(key, got, "exactly one of file, data and values")
    for name in ("start", "every") if options.values is None else ():
        if name in value:
            raise invalid(f"{key}.{name}", "given", "no such key, because the rows have times of their own")
    return options
