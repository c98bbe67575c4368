"""Bug: a new leader appends no entry, and commits old ones by counting their replicas (section 5.4.2, figure 8)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class CommitsOldTermsWithoutNoOp(Log):
    def append(self, entry):
        if entry[1] is not None:
            super().append(entry)

    def advance_commit(self):
        index = sorted([self.last(), *self.match.values()], reverse=True)[self.majority() - 1]
        self.commit = max(self.commit, index)
        self.apply()


run(CommitsOldTermsWithoutNoOp())
