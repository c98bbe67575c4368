"""Bug: a follower adopts the term of any leader, even an earlier one (section 5.1)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import Elections, run


class AdoptsLowerTerm(Elections):
    def accept_leader(self, src, term):
        if self.role == "follower":
            self.term = min(self.term, term)
        return super().accept_leader(src, term)


run(AdoptsLowerTerm())
