"""Bug: a leader takes any acknowledgement to cover its whole log."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class MatchesOwnLog(Log):
    def on_append_entries_reply(self, src, body):
        super().on_append_entries_reply(src, {**body, "match_index": self.last()})


run(MatchesOwnLog())
