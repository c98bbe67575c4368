"""Bug: the leader responds once the operation is in its own log, before a majority has it."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from elections import node, run
from log import Log
from store import Store


class RespondsEarly(Log):
    def serve(self, message):
        super().serve(message)
        if self.waiting.pop(self.last(), None):
            ahead = Store(self.store.kv, self.store.sessions)
            for _, operation in self.log[self.applied :]:
                response = self.execute_on(ahead, operation) if operation else None
            if response:
                node.reply(message, **response)

    def execute_on(self, store, operation):
        return store.read(operation[1]) if operation[0] == "read" else store.execute(*operation)


run(RespondsEarly())
