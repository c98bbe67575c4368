"""Bug: the state is not reported."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import Elections, run


class NoReport(Elections):
    def start(self):
        self.reset_election_timer()


run(NoReport())
