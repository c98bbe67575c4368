"""Bug: a leader counts itself for entries that it has not synced (figure 2)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from persistence import Persistent


class LeaderDoesNotSync(Persistent):
    def sync(self):
        if self.role != "leader":
            super().sync()


run(LeaderDoesNotSync())
