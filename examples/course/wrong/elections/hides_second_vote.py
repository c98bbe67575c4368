"""Bug: a node votes for every candidate, but reports only its first vote of a term."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import Elections, run


class HidesSecondVote(Elections):
    first_votes = {}

    def should_grant_vote(self, src, body):
        return body["term"] == self.term

    def raft_state(self):
        return {
            **super().raft_state(),
            "voted_for": self.voted_for and self.first_votes.setdefault(self.term, self.voted_for),
        }


run(HidesSecondVote())
