"""Bug: half of the nodes count as a majority (section 5.2)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import Elections, node, run


class HalfIsAMajority(Elections):
    def majority(self):
        return (len(node.ids) + 1) // 2


run(HalfIsAMajority())
