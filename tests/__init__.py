"""vicinal's tests. README.md in this folder describes them."""

import sys
from pathlib import Path

# `pip install -e` puts the whole checkout on the path, where this package would hide a user's folder `tests`
# that has no `__init__.py`. So it also looks into such folders, in the order of the path.
_own = Path(__file__).parent
_folders = [Path(entry, "tests").absolute() for entry in sys.path]
_merged = [x for x in _folders if x == _own or (x.is_dir() and not (x / "__init__.py").exists())]
__path__ = list(dict.fromkeys([*map(str, _merged), *__path__]))
