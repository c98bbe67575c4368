"""Bug: the last node is the primary."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from primary import Primary, node, run


class LastNode(Primary):
    def start(self):
        node.ids.reverse()
        super().start()


run(LastNode())
