"""Bug: there are no elections. The first node is always the leader, even when it is unreachable."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import Elections, node, run


class FixedLeader(Elections):
    def start(self):
        self.term, self.leader = 1, node.ids[0]
        self.role = "leader" if node.id == self.leader else "follower"
        node.report_raft(self.raft_state)


run(FixedLeader())
