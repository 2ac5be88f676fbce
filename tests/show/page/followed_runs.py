"""Write a run's directory by hand, and open it as the page does."""

import json

import numpy as np

from tests.show.built_runs import load
from vicinal._results.record.measurements.batch import TelemetryBatch
from vicinal._results.record.measurements.parquet import ChunkWriter
from vicinal._show.page.run_follower import RunFollower
from vicinal._show.page.scene import scene_from_scenario

META = {"run": "run", "started": "1970-01-01T00:16:40+0000"}
STARTED = 1000.0


def open_follower(folder, loaded=None):
    follower = RunFollower(scene_from_scenario(loaded or load("function"), folder, META))
    follower.open()
    return follower


class Recorder:
    """A writer of one file for each measurement of agent b. Each round takes a second."""

    def __init__(self, folder):
        self._writer = ChunkWriter(folder, "run")

    def record(self, round_, value, name="x"):
        rounds = np.array([round_])
        self._writer.append(
            TelemetryBatch("b", (name,), rounds, STARTED + rounds, np.array([[value]], float))
        )
        self._writer.flush()


def read_shown(follower, name="x"):
    """Return the values that the page has for agent b, by round."""
    values = follower.frames.values[name][:, 1]
    return {int(k) - follower.frames.lead: values[k] for k in np.flatnonzero(~np.isnan(values))}


def write_failure(folder):
    (folder / "failed.json").write_text('{"error": "a said nothing"}')


def read_event_data(event):
    return json.loads(event.partition("data: ")[2])
