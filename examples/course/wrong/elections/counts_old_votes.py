"""Bug: a candidate counts votes from earlier terms (section 5.2)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import Elections, run


class CountsOldVotes(Elections):
    def on_request_vote_reply(self, src, body):
        super().on_request_vote_reply(src, {**body, "term": max(body["term"], self.term)})


run(CountsOldVotes())
