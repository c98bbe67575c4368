"""Bug: a node grants a vote to a request from an earlier term (section 5.1)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import Elections, run


class VotesInOldTerm(Elections):
    def should_grant_vote(self, src, body):
        return super().should_grant_vote(src, {**body, "term": self.term})


run(VotesInOldTerm())
