"""Bug: a leader commits an entry as soon as any follower has it (section 5.3)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class CommitsOnFirstAck(Log):
    def advance_commit(self):
        index = max(self.match.values())
        if index > self.commit and self.term_at(index) == self.term:
            self.commit = index
            self.apply()


run(CommitsOnFirstAck())
