"""Test that a user's module may import any public name, although the agents' image has few packages."""

import subprocess
import sys
from importlib.metadata import packages_distributions

import pytest

from vicinal._deploy.compose.missing_packages import list_image_packages, normalise_name

PROGRAM = """
import sys
sys.modules |= dict.fromkeys(set(sys.argv[1:]) - sys.modules.keys())
from vicinal import *
from vicinal.agents import *
from vicinal.averages import *
from vicinal.mechanisms import *
from vicinal.mechanisms.testing import *
from vicinal.topologies import *
"""


@pytest.mark.extended("imports all of vicinal in a new process")
def test_every_public_name_can_be_imported_in_the_agents_image():
    in_image = list_image_packages()
    owners = packages_distributions()
    absent = {module for module in owners if in_image.isdisjoint(map(normalise_name, owners[module]))}
    assert "pyarrow" in absent
    subprocess.run([sys.executable, "-c", PROGRAM, *absent - sys.stdlib_module_names], check=True)
