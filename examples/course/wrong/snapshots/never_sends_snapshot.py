"""Bug: a follower that needs discarded entries gets nothing."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from snapshots import Snapshots


class NeverSendsSnapshot(Snapshots):
    def replicate(self, peer):
        if self.next[peer] > self.base:
            super().replicate(peer)


run(NeverSendsSnapshot())
