"""Bug: a follower deletes everything after prevLogIndex, so a late request removes entries (section 5.3)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class TruncatesWithoutConflict(Log):
    def on_append_entries(self, src, body):
        before = body["prev_log_index"]
        if body["term"] == self.term and self.log_matches(before, body["prev_log_term"]):
            self.truncate(max(before, self.commit) + 1)
        super().on_append_entries(src, body)


run(TruncatesWithoutConflict())
