"""Keep a broker's password out of the error of an option that was given the URL by mistake."""

import re
from typing import TYPE_CHECKING

from vicinal.errors import UserError

if TYPE_CHECKING:
    import argparse

_URL_WITH_LOGIN = re.compile(r"mqtts?:.*@")


def refuse_misplaced_login(arguments: argparse.Namespace, *, url_option: str) -> None:
    """Raise ``UserError`` if an option other than ``url_option`` holds a broker's URL with a login."""
    for option, value in vars(arguments).items():
        if option != url_option and _URL_WITH_LOGIN.match(str(value)):
            raise UserError(f"--{option} takes no URL; see --help for what it expects")
