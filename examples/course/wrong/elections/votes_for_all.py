"""Bug: a node grants every vote request, even several in one term."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import Elections, run


class VotesForAll(Elections):
    def should_grant_vote(self, src, body):
        return body["term"] == self.term


run(VotesForAll())
