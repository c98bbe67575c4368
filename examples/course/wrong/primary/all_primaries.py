"""Bug: every node serves requests from its own independent store."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from primary import Primary, run


class AllPrimaries(Primary):
    def is_primary(self):
        return True


run(AllPrimaries())
