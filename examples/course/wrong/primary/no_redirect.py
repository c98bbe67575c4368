"""Bug: a backup does not name the primary."""

import sys

sys.path.append(f"{sys.path[0]}/../../solutions")

from primary import Primary, node, run


class NoRedirect(Primary):
    def serve(self, message):
        if not self.is_primary():
            return node.reply(message, type="error", code=11)
        super().serve(message)


run(NoRedirect())
