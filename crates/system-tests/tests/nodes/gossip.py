import json
import random
import sys
import threading
import time

lock, messages, unsent = threading.Lock(), set(), {}


def send(dest, **body):
    print(json.dumps({"src": name, "dest": dest, "body": body}), flush=True)


def gossip():
    while True:
        time.sleep(random.uniform(0.1, 0.3))
        with lock:
            for peer, values in unsent.items():
                send(peer, type="gossip", values=list(values))
                if "--send-once" in sys.argv:
                    values.clear()


threading.Thread(target=gossip, daemon=True).start()
for line in sys.stdin:
    request = json.loads(line)
    body, name, reply = request["body"], request["dest"], {}
    with lock:
        if body["type"] == "topology":
            unsent = {peer: set() for peer in body["topology"][name]}
        elif body["type"] == "read":
            reply["messages"] = list(messages)
        new = ({body["message"]} if "message" in body else set(body.get("values", []))) - messages
        for values in [messages, *unsent.values()]:
            values |= new
        if "msg_id" in body:
            send(request["src"], type=body["type"] + "_ok", in_reply_to=body["msg_id"], **reply)
