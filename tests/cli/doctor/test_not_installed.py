"""Test the doctor's advice in a checkout that is not installed."""

from importlib import metadata
from pathlib import Path

from vicinal._base.system.installation import install_command
from vicinal._cli.doctor.diagnosis import Diagnosis
from vicinal._cli.doctor.software_checks import check_packages

ROOT = Path(__file__).resolve().parents[3]


def test_the_advice_is_to_install_the_checkout(monkeypatch):
    def find_nothing(name):
        raise metadata.PackageNotFoundError(name)

    monkeypatch.setattr(metadata, "requires", find_nothing)
    advice = install_command("--editable", str(ROOT))
    assert check_packages() == [Diagnosis("vicinal", "broken", "is not installed", command=advice)]
