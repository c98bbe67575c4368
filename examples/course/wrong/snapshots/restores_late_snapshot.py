"""Bug: a follower takes its values from a snapshot that is older than they are."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from snapshots import Snapshots


class RestoresLateSnapshot(Snapshots):
    def on_install_snapshot(self, src, body):
        super().on_install_snapshot(src, body)
        if body["term"] == self.term:
            self.store.kv = dict(body["snapshot"]["kv"])


run(RestoresLateSnapshot())
