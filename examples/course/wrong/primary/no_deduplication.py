"""Bug: duplicated requests are executed again."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from primary import Primary, run
from store import Store


class NoDeduplication(Store):
    def execute(self, client, op, *operation):
        self.sessions.clear()
        return super().execute(client, op, *operation)


server = Primary()
server.store = NoDeduplication()
run(server)
