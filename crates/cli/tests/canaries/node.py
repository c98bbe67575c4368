"""Serves the store in lockstep or as a Maelstrom node: `node.py DEFECT SERVICE`."""

import json
import sys

from store import Store

defect, service = sys.argv[1:]


def emit(**action):
    if "event" in event:
        print(json.dumps(action))
    elif "dest" in action:
        # Maelstrom has only messages.
        print(json.dumps({"src": event["dest"], **action}), flush=True)


def lockstep_clock():
    return event["now_ms"] / 1000


def save(key, value):
    emit(save=key, value=value)


def execute(body):
    kind, key = body["type"], str(body.get("key"))
    if service != "lin-kv":
        argument = body.get({"g-set": "element", "g-counter": "delta"}.get(service, "value"))
        return {"type": kind + "_ok", "value": store.execute(kind, value=argument)}
    if kind == "read":
        return {"type": "read_ok", "value": store.execute("get", key)}
    if kind == "write":
        store.execute("put", key, body["value"])
    elif store.execute("cas", key, body["to"], body["from"]) != body["from"]:
        return {"type": "error", "code": 22}
    return {"type": kind + "_ok"}


def execute_once(client, body):
    """Returns the response, which is saved because the network duplicates requests."""
    op, response = store.data.get(client, (-1, None))
    # Maelstrom's requests have no `op`.
    number = body.get("op", body["msg_id"])
    if number > op:
        response = execute(body)
        store.write(client, (number, response))
        emit(sync=True)
    return {**(response if number >= op else {"type": "error", "code": 13}), "in_reply_to": body["msg_id"]}


def receive(source, body):
    if body["type"] == "forward":
        response = execute_once(body["client"], body["request"])
        emit(dest=source, body={"type": "forward_ok", "client": body["client"], "response": response})
    elif body["type"] == "forward_ok":
        emit(dest=body["client"], body=body["response"])
    else:
        store.count_request()
        if store.is_owner:
            emit(dest=source, body=execute_once(source, body))
        else:
            emit(dest=nodes[0], body={"type": "forward", "client": source, "request": body})


for event in map(json.loads, sys.stdin):
    if event["body"]["type"] == "init":
        # Maelstrom numbers the nodes from 0, and the store numbers them from 1.
        nodes = event["body"]["node_ids"]
        name = f"n{nodes.index(event['body']['node_id']) + 1}"
        store = Store(name, defect, service, event.get("disk", {}), save)
        if "event" in event:
            store.clock = lockstep_clock
            emit(sync=True)
        else:
            emit(dest=event["src"], body={"type": "init_ok", "in_reply_to": event["body"]["msg_id"]})
    elif not store.is_dead:
        receive(event["src"], event["body"])
    if "event" in event:
        print('{"done":true}', flush=True)
