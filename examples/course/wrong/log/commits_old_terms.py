"""Bug: a leader commits entries of earlier terms by counting their replicas (section 5.4.2, figure 8)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class CommitsOldTerms(Log):
    def advance_commit(self):
        index = sorted([self.last(), *self.match.values()], reverse=True)[self.majority() - 1]
        self.commit = max(self.commit, index)
        self.apply()


run(CommitsOldTerms())
