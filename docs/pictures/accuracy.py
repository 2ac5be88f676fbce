"""Draw accuracy.png by the code of docs/guides/large-workloads.md: python docs/pictures/accuracy.py"""

import contextlib
import re
import shutil
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent


def main() -> None:
    guide = (HERE.parent / "guides" / "large-workloads.md").read_text("utf-8")
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        for file, text in re.findall(r"```\w+\n# (\w+\.\w+)\n(.*?)```", guide, re.DOTALL):
            Path(file).write_text(text, "utf-8")
        exec("".join(re.findall(r"```python\n(?!#)(.*?)```", guide, re.DOTALL)), {})
        shutil.copy("accuracy.png", HERE)


if __name__ == "__main__":
    main()
