"""Bug: voters compare the lengths of the logs, but not their last terms (section 5.4.1)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class LongestLogWins(Log):
    def should_grant_vote(self, src, body):
        return super().should_grant_vote(src, {**body, "last_log_term": self.position()[0]})


run(LongestLogWins())
