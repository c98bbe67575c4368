"""Bug: a follower syncs entries after it has acknowledged them (figure 2)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import node, run
from persistence import Persistent


class AcksBeforeSync(Persistent):
    def sync(self):
        if self.role == "leader":
            super().sync()
        else:
            node.after(0, "sync", super().sync)


run(AcksBeforeSync())
