"""A store for every model, with at most one planted defect.

n1 owns the data, and the other nodes forward requests to it. `server.py` and `node.py` add the network and the disk.

StaleRead     A read returns an overwritten value.
LostWrite     A write to a key is acknowledged but not applied.
Garbage       A read returns a value that no client wrote.
AppliedTwice  An overwritten value is written again, or an item is stored twice.
DoubleGrant   The lock is granted while it is held.
DroppedItem   An item is acknowledged but not stored.
DeadNode      n3 never serves after a restart.
Divergence    n3 has its own version of the data.
Crash         n2 crashes without a fault.
EmptyDisk     Every node starts with an empty disk.
"""

import os
import time

GARBAGE = 987654321
LEASE_MS = 1000


class Store:
    def __init__(self, node, defect, model, disk, save):
        """`disk` is a dictionary of the saved values, and `save(key, value)` makes one durable."""
        self.node, self.defect, self.model, self.save = node, defect, model, save
        self.clock = time.time
        self.data = {} if defect == "EmptyDisk" else disk
        self.previous, self.opportunities, self.requests = {}, 0, 0
        self.is_dead = defect == "DeadNode" and node == "n3" and "started" in disk
        self.is_owner = node == "n1" or defect == "Divergence" and node == "n3"
        save("started", True)

    def triggers(self, defect):
        """Returns True at every fifth opportunity for the planted defect."""
        self.opportunities += defect == self.defect
        return defect == self.defect and self.opportunities % 5 == 0

    def count_request(self):
        self.requests += 1
        if self.defect == "Crash" and self.node == "n2" and self.requests == 10:
            os._exit(1)

    def write(self, key, value):
        self.save(key, value)
        self.previous[key], self.data[key] = self.data.get(key), value

    def execute(self, f, key=None, value=None, expected=None, session=None, **_):
        """Executes a request of the adapter protocol. Returns its `value`."""
        if f in ("get", "put", "delete", "cas"):
            return self.execute_on_key(f, key, value, expected)
        if f in ("enqueue", "add", "append", "dequeue", "read"):
            return self.execute_on_items(f, value)
        if session is None:
            return self.execute_on_fenced_lock(f, value)
        return self.execute_on_lock(f, session)

    def execute_on_key(self, f, key, value, expected):
        if f == "get" and self.previous.get(key) is not None and self.triggers("AppliedTwice"):
            self.write(key, self.previous[key])
        found = self.data.get(key)
        if f == "get":
            if self.triggers("StaleRead"):
                return self.previous.get(key, found)
            return GARBAGE if self.triggers("Garbage") else found
        if (f != "cas" or found == expected) and not self.triggers("LostWrite"):
            self.write(key, value)
        return found

    def execute_on_items(self, f, value):
        items = self.data.get("items", [])
        if f == "read":
            items = items + [GARBAGE] * self.triggers("Garbage")
            return sum(items) if self.model.endswith("counter") else items
        if f == "dequeue" and items:
            self.write("items", items[1:])
            return GARBAGE if self.triggers("Garbage") else items[0]
        if f != "dequeue" and not self.triggers("DroppedItem"):
            self.write("items", items + [value] * (2 if self.triggers("AppliedTwice") else 1))
        return None

    def execute_on_fenced_lock(self, f, value):
        """`value` is the lease of an acquire in milliseconds, or the token of a release."""
        token, expiry = self.data.get("fence") or (0, 0)
        is_held = self.clock() < expiry
        if f == "release":
            if is_held and value == token:
                self.write("fence", (token, 0))
            return is_held and value == token
        if is_held and not self.triggers("DoubleGrant"):
            return False
        self.write("fence", (token + 1, self.clock() + value / 1000))
        return token + 1

    def execute_on_lock(self, f, session):
        holder, expiry = self.data.get("lock") or (None, 0)
        now = self.clock()
        is_granted = holder == session or f == "acquire" and (now > expiry or self.triggers("DoubleGrant"))
        if is_granted:
            self.write("lock", None if f in ("release", "close") else (session, now + LEASE_MS / 1000))
        return is_granted
