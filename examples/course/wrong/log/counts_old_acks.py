"""Bug: a leader counts acknowledgements from earlier terms (figure 2)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class CountsOldAcks(Log):
    def on_append_entries_reply(self, src, body):
        super().on_append_entries_reply(src, {**body, "term": max(body["term"], self.term)})


run(CountsOldAcks())
