"""Bug: responses to the round before a read confirm that read."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from snapshots import Snapshots


class OldRoundConfirms(Snapshots):
    def on_still_leader_reply(self, src, body):
        super().on_still_leader_reply(src, {**body, "round": body["round"] + 1})


run(OldRoundConfirms())
