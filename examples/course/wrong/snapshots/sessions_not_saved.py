"""Bug: snapshots omit the client sessions, so a late duplicate is executed again."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from snapshots import Snapshots


class NoSessions(Snapshots):
    def snapshot(self):
        return {**super().snapshot(), "sessions": {}}


run(NoSessions())
