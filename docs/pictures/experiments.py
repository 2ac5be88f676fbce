"""Draw the figures of the guides' sweeps by their scripts: python docs/pictures/experiments.py"""

import re
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
PICTURES = {
    '"loss.pdf"': "packet-loss.png",
    '"extra.pdf"': "extra.png",
    '"sizes.pdf"': "sizes.png",
    '"gossip.pdf"': "pairwise-gossip.png",
    '"markets.pdf"': "random-markets.png",
}
GUIDES = ("experiments.md", "study-a-mechanism.md")


def main() -> None:
    guides = "".join((HERE.parent / "guides" / name).read_text("utf-8") for name in GUIDES)
    scripts = re.findall(r"```python\n(.*?)```", guides, re.DOTALL)
    for figure, picture in PICTURES.items():
        (script,) = [script for script in scripts if figure in script]
        with tempfile.TemporaryDirectory() as folder:
            path = Path(folder, "experiment.py")
            path.write_text(script.replace(figure, repr(str(HERE / picture))), "utf-8")
            subprocess.run([sys.executable, path], cwd=folder, check=True)


if __name__ == "__main__":
    main()
