"""Bug: only the vote is saved, so the log is lost when a majority restarts."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from persistence import Persistent


class VoteOnly(Persistent):
    def save_entry(self, index, entry):
        pass


run(VoteOnly())
