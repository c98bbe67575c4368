"""The key-value state machine, with client sessions that deduplicate requests."""

from node import Error


class Store:
    def __init__(self, kv=None, sessions=None):
        self.kv = dict(kv or {})
        self.sessions = dict(sessions or {})  # client -> [number of its last operation, response]

    def execute(self, client, op, kind, key, *values):
        """Executes an operation at most once. Returns its response, or None if the client has sent a later one."""
        last, response = self.sessions.get(client, (-1, None))
        if op < last:
            return None
        if op > last:
            response = self.apply_update(kind, key, values)
            self.sessions[client] = [op, response]
        return response

    def apply_update(self, kind, key, values):
        found = self.kv.get(key)
        if kind == "cas" and found != values[0]:
            code = Error.KEY_DOES_NOT_EXIST if found is None else Error.PRECONDITION_FAILED
            return Error(code, f"found {found}", found=found).body
        if values[-1] is None:
            self.kv.pop(key, None)
        else:
            self.kv[key] = values[-1]
        return {"type": f"{kind}_ok"}

    def read(self, key):
        return {"type": "read_ok", "value": self.kv.get(key)}


def command(message):
    """Converts a write or cas request into the arguments of `Store.execute`."""
    body = message["body"]
    values = [body["value"]] if body["type"] == "write" else [body["from"], body["to"]]
    return [message["src"], body["op"], body["type"], str(body["key"]), *values]
