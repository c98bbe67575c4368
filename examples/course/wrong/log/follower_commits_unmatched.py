"""Bug: a follower commits up to the end of its log instead of the last new entry (figure 2)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class FollowerCommitsUnmatched(Log):
    def on_append_entries(self, src, body):
        super().on_append_entries(src, body)
        if body["term"] == self.term and self.log_matches(body["prev_log_index"], body["prev_log_term"]):
            self.commit = max(self.commit, min(body["leader_commit"], self.last()))
            self.apply()


run(FollowerCommitsUnmatched())
