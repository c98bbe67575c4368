"""Bug: a node saves a new term only if it votes in that term (figure 2)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from persistence import Persistent


class TermSavedOnlyWithVote(Persistent):
    def save_vote(self):
        if self.voted_for:
            super().save_vote()


run(TermSavedOnlyWithVote())
