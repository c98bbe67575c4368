"""Bug: a new leader serves reads before it has committed an entry of its term."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from snapshots import Snapshots


class ReadsBeforeNoOp(Snapshots):
    def became_leader(self):
        super().became_leader()
        self.first_of_term = 0


run(ReadsBeforeNoOp())
