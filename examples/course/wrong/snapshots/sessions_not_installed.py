"""Bug: a follower keeps its own client sessions when it receives a snapshot."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from snapshots import Snapshots


class KeepsSessions(Snapshots):
    def on_install_snapshot(self, src, body):
        sessions = self.store.sessions
        super().on_install_snapshot(src, body)
        self.store.sessions = sessions


run(KeepsSessions())
