"""Draw gossip-*.png by the commands of docs/guides/experiments.md: python docs/pictures/gossip.py"""

import contextlib
import re
import shlex
import tempfile
from pathlib import Path

import vicinal
from vicinal._cli.entry_point import main as run_command

HERE = Path(__file__).resolve().parent


def main() -> None:
    guide = (HERE.parent / "guides" / "experiments.md").read_text("utf-8")
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        for file, text in re.findall(r"```\w+\n# (\w+\.\w+)\n(.*?)```", guide, re.DOTALL):
            Path(file).write_text(text, "utf-8")
        for command in re.findall(r"```sh\nvicinal (sweep .*?)```", guide, re.DOTALL):
            if run_command(shlex.split(command.replace("\\\n", ""))):
                raise SystemExit("a sweep of the guide failed")
        vicinal.plot_sweep("runs/bytes", x=["rounds", "bytes"], out=HERE / "gossip-bytes.png")
        vicinal.plot_sweep("runs/seconds", x="seconds", out=HERE / "gossip-seconds.png")


if __name__ == "__main__":
    main()
