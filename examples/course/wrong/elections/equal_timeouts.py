"""Bug: every election timeout is the same."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import Elections, node, run


class EqualTimeouts(Elections):
    def reset_election_timer(self):
        node.after(node.timing["election_min_ms"], "election", self.campaign)


run(EqualTimeouts())
