"""Bug: a leader applies an entry that one follower has, but reports the commit index of a majority."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class HidesEarlyCommit(Log):
    def advance_commit(self):
        super().advance_commit()
        reported, self.commit = self.commit, max(self.match.values())
        self.apply()
        self.commit = reported


run(HidesEarlyCommit())
