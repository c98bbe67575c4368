"""Bug: reads are still appended to the log."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from snapshots import Snapshots


class ReadsInLog(Snapshots):
    def serve(self, message):
        super(Snapshots, self).serve(message)


run(ReadsInLog())
