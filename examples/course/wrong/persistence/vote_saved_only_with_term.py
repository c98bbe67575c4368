"""Bug: a vote is saved only if its request also raises the term."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from persistence import Persistent


class VoteSavedWithTerm(Persistent):
    is_known_term = False

    def on_request_vote(self, src, body):
        self.is_known_term = body["term"] == self.term
        super().on_request_vote(src, body)
        self.is_known_term = False

    def save_vote(self):
        if not self.is_known_term:
            super().save_vote()


run(VoteSavedWithTerm())
