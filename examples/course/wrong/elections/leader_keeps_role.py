"""Bug: a leader adopts a higher term but does not step down (section 5.1)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import Elections, run


class LeaderKeepsRole(Elections):
    def observe_term(self, term):
        if self.role == "leader":
            self.term = max(self.term, term)
        super().observe_term(term)


run(LeaderKeepsRole())
