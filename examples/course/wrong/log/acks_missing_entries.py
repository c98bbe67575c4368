"""Bug: a follower acknowledges entries that it rejected because the preceding entry is missing (section 5.3)."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class AcksMissingEntries(Log):
    def on_append_entries(self, src, body):
        if self.accept_leader(src, body["term"]) and not self.log_matches(
            body["prev_log_index"], body["prev_log_term"]
        ):
            return self.acknowledge(src, body["prev_log_index"] + len(body["entries"]))
        super().on_append_entries(src, body)


run(AcksMissingEntries())
