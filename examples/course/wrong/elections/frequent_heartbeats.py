"""Bug: a leader sends a heartbeat every 10 ms."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import Elections, node, run


class FrequentHeartbeats(Elections):
    def start(self):
        node.timing["heartbeat_ms"] = 10
        super().start()


run(FrequentHeartbeats())
