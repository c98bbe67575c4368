"""Bug: a leader that is elected again keeps the matchIndex of its earlier term (figure 2)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class KeepsMatchIndex(Log):
    def became_leader(self):
        match = self.match
        super().became_leader()
        self.match.update(match)


run(KeepsMatchIndex())
