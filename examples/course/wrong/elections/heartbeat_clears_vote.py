"""Bug: a node forgets its vote when it hears from the leader of the same term (section 5.2)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import Elections, run


class HeartbeatClearsVote(Elections):
    def accept_leader(self, src, term):
        if term == self.term:
            self.voted_for = None
        return super().accept_leader(src, term)


run(HeartbeatClearsVote())
