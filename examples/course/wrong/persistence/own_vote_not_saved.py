"""Bug: a candidate does not save its new term and its vote for itself (figure 2)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import node, run
from persistence import Persistent


class OwnVoteNotSaved(Persistent):
    def save_vote(self):
        if self.voted_for != node.id:
            super().save_vote()


run(OwnVoteNotSaved())
