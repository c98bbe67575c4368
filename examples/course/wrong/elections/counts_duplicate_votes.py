"""Bug: a candidate counts responses instead of voters, so a duplicate counts twice (section 5.2)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import Elections, run


class CountsDuplicateVotes(Elections):
    def on_request_vote_reply(self, src, body):
        super().on_request_vote_reply((src, len(self.votes)), body)


run(CountsDuplicateVotes())
