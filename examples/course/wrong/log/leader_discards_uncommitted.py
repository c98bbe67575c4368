"""Bug: a new leader deletes the entries that it does not know to be committed (section 5.3)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class LeaderDiscardsUncommitted(Log):
    def became_leader(self):
        self.truncate(self.commit + 1)
        super().became_leader()


run(LeaderDiscardsUncommitted())
