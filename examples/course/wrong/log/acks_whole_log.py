"""Bug: a follower acknowledges its whole log instead of the part that the request matched (figure 2)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class AcksWholeLog(Log):
    def acknowledge(self, leader, match_index):
        super().acknowledge(leader, self.last())


run(AcksWholeLog())
