"""Bug: a follower accepts entries from the leader of an earlier term (section 5.1)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class AcceptsStaleLeader(Log):
    def accept_leader(self, src, term):
        return super().accept_leader(src, term) or self.role == "follower"


run(AcceptsStaleLeader())
