"""Bug: every request holds the whole log."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import node, run
from log import Log


class SendsWholeLog(Log):
    def replicate(self, peer):
        node.send(
            peer,
            type="append_entries",
            term=self.term,
            prev_log_index=0,
            prev_log_term=0,
            entries=self.log,
            leader_commit=self.commit,
        )


run(SendsWholeLog())
