"""Bug: a follower appends only the entries beyond the end of its log, and keeps conflicting ones (section 5.3)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class KeepsConflictingEntries(Log):
    def on_append_entries(self, src, body):
        entries = enumerate(body["entries"], body["prev_log_index"] + 1)
        kept = [self.log[at - self.base - 1] if self.base < at <= self.last() else entry for at, entry in entries]
        super().on_append_entries(src, {**body, "entries": kept})


run(KeepsConflictingEntries())
