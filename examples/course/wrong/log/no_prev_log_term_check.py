"""Bug: a follower checks that it has an entry at prevLogIndex, but not the entry's term (section 5.3)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class NoPrevLogTermCheck(Log):
    def log_matches(self, before, term):
        return before <= self.last()


run(NoPrevLogTermCheck())
