"""Bug: voters compare the last terms of the logs, but not their lengths (section 5.4.1)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class LastTermWins(Log):
    def should_grant_vote(self, src, body):
        return super().should_grant_vote(src, {**body, "last_log_index": self.last()})


run(LastTermWins())
