"""Bug: a leader does not step down when a response has a higher term (section 5.1)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class IgnoresTermInReplies(Log):
    def on_append_entries_reply(self, src, body):
        if body["term"] == self.term:
            super().on_append_entries_reply(src, body)


run(IgnoresTermInReplies())
