"""Test that `vicinal decide` finds the columns that matter, whatever the language of the headers."""

from pathlib import Path

import pytest

from tests.mechanisms.apex.test_form_ambiguity import folder, load, rankings, read  # noqa: F401
from vicinal.errors import UserError

A, B, C = "01.02.2027", "08.02.2027", "15.02.2027"
STAMPS = ["12.01.2027 10:00", "12.01.2027 10:05", "12.01.2027 10:09"]
NAMES, SUBJECTS = ["Ada", "Ben", "Cem"], ["Physik", "Kunst", "Physik"]
IDS, MAILS = ["475828", "434168", "487311"], ["a@example.org", "b@example.org", "c@example.org"]
FIRST, SECOND = [A, B, B], [B, A, C]
RANKED = [f"{A}>{B}", f"{B}>{A}", f"{B}>{C}"]
WISHES = "Name,First choice,Second choice\nAda,P1,P2\nBen,P2,P1\n"


def table(header, *columns):
    return "\n".join([header, *(",".join(f'"{cell}"' for cell in row) for row in zip(*columns, strict=True))])


@pytest.mark.parametrize(
    "header",
    [
        "Erstwunsch,Zweitwunsch",
        "1. Wahl,2. Wahl",
        "Préférence 1,Préférence 2 (pas la même que la première)",
        "Vœu n°1,Vœu n°2",
        "Primera opción,Segunda opción",
        "Termine [1. Wunsch],Termine [2. Wunsch]",
        "4. Your 1st preferred day,5. Your 2nd preferred day",
    ],
)
@pytest.mark.parametrize("options", ["", "--cells choices"])
def test_ranked_wishes_are_found_among_other_questions(header, options):
    text = table(f"Horodateur,Matricule,Filière,{header}", STAMPS, IDS, SUBJECTS, FIRST, SECOND)
    assert rankings(read(text, options)) == dict(zip(IDS, RANKED, strict=True))


@pytest.mark.parametrize(
    ("text", "options", "expected"),
    [
        (table("Zeitstempel,Name,Wunschtermin", STAMPS, NAMES, FIRST), "", FIRST),
        (table("Aikaleima,E-Mail-Adresse,Vorname,Päivä", STAMPS, MAILS, NAMES, FIRST), "", FIRST),
        (table("Correo,Nombre,Edad,Lugar", MAILS, NAMES, "343", SUBJECTS), "", SUBJECTS),
        (table("ID,Nom,Total des points,Lac,Parc", "123", NAMES, "777", "555", "444"), "", ["Lac>Parc"] * 3),
        (table("Numero,Päivä", IDS, FIRST), "", FIRST),
        (table("Numero,Eka,Toka", IDS, FIRST, SECOND), "--cells choices", RANKED),
        (
            table("Name,Day (best),Day (else),Job", NAMES, FIRST, SECOND, SUBJECTS),
            "--columns day --cells choices",
            RANKED,
        ),
        (table("Name,Datum,Fach", NAMES, FIRST, SUBJECTS), "", SUBJECTS),
        (table("Zeit,Name,Geboren,Fach", STAMPS, NAMES, [A, B, C], SUBJECTS), "", SUBJECTS),
        ("Name,Ort [Park],Ort [Bad]\nAda,2. Wahl,1. Wahl\nBen,1er choix,", "", ["Bad>Park", "Park"]),
        *(
            (table("Name,When?", NAMES, days), "", days)
            for days in (
                [f"Mo, {day}" for day in FIRST],
                [f"{A}, 10:00", f"{A}, 11:00", f"{B}, 10:00"],
                ["Monday, May 3, 2027", "Monday, May 10, 2027", "Tuesday, May 4, 2027"],
            )
        ),
        (
            f'Name,Wann?\nAda,"Mo, {B}, Mo, {A}"\nBen,"Mo, {A}"',
            "--cells ranks",
            [f"Mo, {B}>Mo, {A}", f"Mo, {A}"],
        ),
    ],
)
def test_the_answers_are_read_and_nothing_else(text, options, expected):
    assert list(rankings(read(text, options)).values()) == expected


@pytest.mark.parametrize(
    ("text", "options", "message"),
    [
        (table(f"400001,{A},{B}", IDS, FIRST, SECOND), "--cells choices", "above the first response"),
        (table("Tunnus,Nimi,Päivä", "xyz", NAMES, FIRST), "", "Nimi, Päivä"),
        (table("Name,Wunsch 1,Wunsch 2", NAMES, "353", "434"), "", "--cells choices if the numbers"),
        ("Name,Wunschtag 1,Wunschtag 2\nAda,Ja,Nein\nBen,Nein,Ja", "", "--cells Ja=1"),
        ("Name,Wahl 1,Wahl 2,Tag: Wahl 1,Tag: Wahl 2\nAda,a,b,Mo,Di\nBen,b,a,Di,Mo", "", "one question"),
    ],
)
def test_doubtful_columns_are_refused(text, options, message):
    with pytest.raises(UserError, match=message):
        load(text, options)


@pytest.mark.parametrize(
    ("text", "options", "notice"),
    [
        (table("Zeit,Name,Fach,Wunschtermin", STAMPS, NAMES, SUBJECTS, FIRST), "", "to decide on its dates"),
        (table("Aika,Nimi,Aine,Päivä", STAMPS, NAMES, SUBJECTS, FIRST), "", "to decide on its dates"),
    ],
)
def test_an_unread_column_of_dates_is_named(text, options, notice):
    assert notice in " ".join(load(text, options).notes)


def test_doubtful_columns_of_a_readable_table_get_a_notice():
    assert "to decide on its dates" in str(load(table("Name,Fach,Datum", NAMES, SUBJECTS, FIRST)).notes)


def test_a_column_that_shares_no_choice_needs_a_selection():
    text = table("Name,x,y,z", NAMES, "aaa", "bcb", "cbc")
    with pytest.raises(UserError, match=r'"x" shares no answer.*--columns'):
        load(text, "--cells choices")
    assert load(text, "--cells choices --columns y z").spec.environment.items == ("b", "c")
    assert load(text, "--cells choices --columns x y z").spec.environment.items == ("a", "b", "c")


def test_one_of_two_columns_that_may_hold_the_voters_numbers_is_refused():
    with pytest.raises(UserError, match=r"may hold voters' numbers.*--columns"):
        load(table("Matrikel,Projekt", IDS, "121"))


@pytest.mark.parametrize("header", ["Code,Title,Places", "Project,Title,Places", "Kürzel,Thema,Plätze"])
@pytest.mark.parametrize("rows", ["P1,Bridges,1\nP2,Tunnels,2", "Bridges,P1,1\nTunnels,P2,2"])
@pytest.mark.parametrize("options", ["", "--capacity 0"])
def test_the_column_that_holds_the_choices_names_the_items(header, rows, options):
    Path("places.csv").write_text(f"{header}\n{rows}\n", "utf-8")
    environment = load(WISHES, f"--capacity places.csv {options}").spec.environment
    assert (environment.items, environment.capacities) == (("P1", "P2"), [1, 2])


@pytest.mark.parametrize("options", ["", "--capacity 0"])
def test_a_table_of_other_items_is_refused_without_advice_that_would_assign_them(options):
    Path("places.csv").write_text("Title,Places\nBridges,1\nTunnels,1\n", "utf-8")
    with pytest.raises(UserError, match="its items are Bridges, Tunnels") as error:
        load(WISHES, f"--capacity places.csv {options}")
    assert "--capacity N" not in str(error.value)
    assert "no row for P1, P2; each takes 2" in str(load(WISHES, "--capacity places.csv --capacity 2").notes)


@pytest.mark.parametrize("header", ["Name and surname", "First and last name", "Discord handle"])
@pytest.mark.parametrize(
    ("questions", "cells"), [("Choice 1,Choice 2", ("aba", "bab")), ("a,b", ("515", "252"))]
)
def test_repetitions_in_an_unread_column_of_names_get_a_notice(header, questions, cells):
    text = table(f"Timestamp,{header},{questions}", STAMPS, ["Ada", "Ben", "Ada"], *cells)
    notices = " ".join(load(text, "--cells scores" * (questions == "a,b")).notes)
    assert f'if "{header}" names them, change its header to "Name" (it repeats ada)' in notices
