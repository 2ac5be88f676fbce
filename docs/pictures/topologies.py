"""Draw topologies.png from the files of docs/index.md: python docs/pictures/topologies.py"""

import re
import tempfile
from pathlib import Path

import vicinal

HERE = Path(__file__).parent


def main() -> None:
    guide = (HERE.parent / "index.md").read_text("utf-8")
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        for file, text in re.findall(r"```\w+\n# (\w+\.\w+)\n(.*?)```", guide, re.DOTALL):
            (folder / file).write_text(text, "utf-8")
        runs = [
            vicinal.run(
                folder / "ring.toml",
                overrides={"topology.generator": generator},
                out=folder / generator,
                lockstep=True,
                plot=False,
            )
            for generator in ("ring", "complete")
        ]
        vicinal.plot(runs, out=HERE / "topologies.png")


if __name__ == "__main__":
    main()
