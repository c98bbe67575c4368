"""Bug: a leader sends no heartbeats."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import Elections, run


class NoHeartbeats(Elections):
    def heartbeat(self):
        pass


run(NoHeartbeats())
