"""Bug: a candidate accepts entries from the leader of its term without becoming a follower (section 5.2)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class CandidateKeepsRole(Log):
    def accept_leader(self, src, term):
        if self.role == "candidate" and term == self.term:
            self.reset_election_timer()
            return True
        return super().accept_leader(src, term)


run(CandidateKeepsRole())
