"""Recognise the error values that Excel and LibreOffice leave in the cell of a broken formula."""

import re

from vicinal.topologies._files.graph_data import UnreadableFile

# In every language, an error is in capitals, and has a slash or ends in ! or ?, as #N/A, #BEZUG! and #NOM ?
# do. Only some words for #N/A do not. LibreOffice gives its other errors a number, as in Err:502.
ERROR_VALUE = re.compile(
    r"#[¡¿]?[^\W\d_a-z]([^\sa-z,;|]*\s?[!?]|/[^\W\da-z]+)"
    r"|#(NV|SAKNAS|PUUTTUU|HIÁNYZIK|YOK|NENÍ_K_DISPOZICI)"
    r"|(Err|Błąd|Chyba|Erro|Fehler|Feil|Fejl|Fel|Fout|Hata|Hiba|Virhe|Ошибка):5\d\d"
)


def is_error_value(cell: str) -> bool:
    """Return whether a spreadsheet writes this for an error."""
    return ERROR_VALUE.fullmatch(cell) is not None


def explain_error_value(line: int, cell: str, other_remedy: str = "") -> UnreadableFile:
    """Return the refusal of a cell with a spreadsheet's error."""
    return UnreadableFile(f"line {line}: {cell!r} is a spreadsheet's error; correct that cell{other_remedy}")
