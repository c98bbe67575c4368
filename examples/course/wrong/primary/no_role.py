"""Bug: no node reports its role."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from primary import Primary, run


class NoRole(Primary):
    def start(self):
        pass


run(NoRole())
