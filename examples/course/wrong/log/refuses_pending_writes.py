"""Bug: a deposed leader refuses its pending writes, although they may still commit."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class RefusesPending(Log):
    def stepped_down(self):
        for message in self.waiting.values():
            self.refuse(message)
        super().stepped_down()


run(RefusesPending())
