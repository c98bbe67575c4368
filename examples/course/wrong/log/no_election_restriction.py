"""Bug: voters ignore the candidate's log, so a leader may lack committed entries (section 5.4.1)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class NoElectionRestriction(Log):
    def should_grant_vote(self, src, body):
        return body["term"] == self.term and self.voted_for in (None, src)


run(NoElectionRestriction())
