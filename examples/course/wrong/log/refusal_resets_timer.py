"""Bug: every request for a vote resets the election timer."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class RefusalResetsTimer(Log):
    def on_request_vote(self, src, body):
        super().on_request_vote(src, body)
        if self.role != "leader":
            self.reset_election_timer()


run(RefusalResetsTimer())
