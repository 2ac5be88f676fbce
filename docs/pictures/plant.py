"""Draw plant.png by the first two programs of docs/guides/plant.md: python docs/pictures/plant.py"""

import contextlib
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent


def main() -> None:
    guide = (HERE.parent / "guides" / "plant.md").read_text("utf-8")
    module, script, *_ = re.findall(r"```python\n(.*?)```", guide, re.DOTALL)
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        Path("plant.py").write_text(module, "utf-8")
        subprocess.run([sys.executable, "-c", script], check=True)
        shutil.copyfile("plant.png", HERE / "plant.png")


if __name__ == "__main__":
    main()
