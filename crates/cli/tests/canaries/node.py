"""Serves the store in the node protocol, as `lin-kv` or `g-set`: `node.py DEFECT`."""

import json
import sys

from store import Store


def emit(**action):
    print(json.dumps(action))


def save(key, value):
    emit(save=key, value=value)


def execute(body):
    kind, key = body["type"], str(body.get("key"))
    if kind == "add":
        store.execute("add", value=body["element"])
    elif kind == "read":
        return {"type": "read_ok", "value": store.execute("get" if "key" in body else "members", key)}
    elif kind == "write":
        store.execute("put", key, body["value"])
    elif store.execute("cas", key, body["to"], body["from"]) != body["from"]:
        return {"type": "error", "code": 22}
    return {"type": kind + "_ok"}


def execute_once(client, body):
    """Returns the response, which is saved because the network duplicates requests."""
    op, response = store.data.get(client, (-1, None))
    if body["op"] > op:
        response = execute(body)
        store.write(client, (body["op"], response))
        emit(sync=True)
    return {**(response if body["op"] >= op else {"type": "error", "code": 13}), "in_reply_to": body["msg_id"]}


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
            emit(dest="n1", body={"type": "forward", "client": source, "request": body})


for event in map(json.loads, sys.stdin):
    if event["event"] == "init":
        store = Store(event["body"]["node_id"], sys.argv[1], event["disk"], save)
        emit(sync=True)
    elif not store.is_dead:
        receive(event["src"], event["body"])
    print('{"done":true}', flush=True)
