"""Bug: a node saves only the snapshots that it has taken itself."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from snapshots import Snapshots


class SavesOwnSnapshots(Snapshots):
    def save_snapshot(self, snapshot):
        if snapshot["index"] == self.applied:
            super().save_snapshot(snapshot)


run(SavesOwnSnapshots())
