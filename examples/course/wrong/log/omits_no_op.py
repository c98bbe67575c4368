"""Bug: a new leader appends no entry of its own."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import run
from log import Log


class OmitsNoOp(Log):
    def append(self, entry):
        if entry[1]:
            super().append(entry)


run(OmitsNoOp())
