"""Bug: a deposed leader reports that it follows, but still responds as leader."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import Elections, node, run


class HidesOldRole(Elections):
    def became_leader(self):
        self.own_term = self.term
        super().became_leader()

    def refuse(self, message):
        if not hasattr(self, "own_term"):
            return super().refuse(message)
        node.reply(message, type="leader_ok", term=self.own_term)


run(HidesOldRole())
