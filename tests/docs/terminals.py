"""Run a page's commands that each need a terminal, with free ports in place of the usual ones."""

import re
import shlex
import sys

from tests.docs.blocks import blocks
from tests.ports import choose_free_port
from vicinal.broker.embedded import find_server


class Terminals:
    """The reader's terminals, in a folder with the files of some pages."""

    def __init__(self, programs, *pages):
        self.folder = programs.folder
        self.ports = {usual: str(choose_free_port()) for usual in ("1883", "1884", "8000", "8883")}
        self._programs = programs
        self._blocks = [block for page in pages for block in blocks(page)]
        for block in self._blocks:
            if block.language == "diff":
                path = self.folder / block.file
                path.write_text(block.apply_to(path.read_text()))
            elif block.file is not None:
                (self.folder / block.file).write_text(self._localise(block.text) + "\n")

    def _localise(self, text):
        return re.sub("|".join(self.ports), lambda usual: self.ports[usual[0]], text)

    def find(self, part):
        """Return the words of the first command with this part, and patterns of the lines shown after it."""
        sessions = [self._localise(block.text) for block in self._blocks if block.language == "console"]
        entries = [entry.splitlines() for text in sessions for entry in re.split(r"(?m)^\$ ", text)[1:]]
        command, *shown = next(entry for entry in entries if part in entry[0])
        return shlex.split(command), [".*".join(map(re.escape, line.split("..."))) for line in shown]

    async def start(self, part, *more):
        (program, *words), _ = self.find(part)
        if program == "mosquitto":
            return await self._programs.start(find_server("mosquitto"), *words)
        module = [] if program == "python" else ["-m", program]
        return await self._programs.start(sys.executable, *module, *words, *more)

    async def follow(self, part, *more):
        """Start a command, and wait until it has printed what the page shows."""
        program = await self.start(part, *more)
        for pattern in self.find(part)[1]:
            await program.expect(pattern)
        return program

    async def start_broker(self):
        return await self.follow("vicinal broker", "--port", self.ports["1883"])
