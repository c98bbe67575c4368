"""A store on n1, in memory. The other nodes redirect to it. Usage: search.py NUMBER SIZE SLOWDOWN BUG"""

import selectors
import socket
import sys
import time

number, size, slowdown, bug = int(sys.argv[1]), len(sys.argv[2].split(",")), int(sys.argv[3]), sys.argv[4]
START_S, RESPONSE_S, TAKEOVER_S = 0.5 * slowdown, 0.03 * slowdown, 2 * slowdown

if size == 2:
    sys.exit("two nodes are not supported")
time.sleep(START_S)
values, is_primary = {}, number == 1 or bug == "second-primary" and number == 5
heard = next_heartbeat = time.monotonic()
listener, heartbeats = socket.create_server(("", 80)), socket.socket(type=socket.SOCK_DGRAM)
heartbeats.bind(("", 80))
selector, due = selectors.DefaultSelector(), []
selector.register(listener, selectors.EVENT_READ)
selector.register(heartbeats, selectors.EVENT_READ)


def respond(method, key, body):
    if not is_primary:
        return f"307 Redirect\r\nLocation: http://10.0.0.1{key}", ""
    if method == "PUT":
        values[key] = body
        if bug == "exit" and time.monotonic() - heard > 4:
            sys.exit(f"record {body} is invalid")
    return "200 OK", values.get(key, "")


def receive(connection, text):
    """Reads from a client. Responds after a delay once the request is complete."""
    more = connection.recv(4096).decode()
    head, separator, body = (text + more).partition("\r\n\r\n")
    if separator and (body or head.startswith("GET")):
        status, value = respond(*head.split()[:2], body)
        response = f"HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {len(value)}\r\n\r\n{value}"
        due.append((time.monotonic() + RESPONSE_S * is_primary, connection.fileno(), response))
        connection.detach()
    elif more:
        selector.register(connection, selectors.EVENT_READ, text + more)


while True:
    now = time.monotonic()
    if now >= next_heartbeat:
        next_heartbeat = now + TAKEOVER_S / 4
        if number == 1 and bug == "takeover" and size > 1:
            heartbeats.sendto(b"alive", ("10.0.0.2", 80))
    is_primary |= bug == "takeover" and number == 2 and now - heard > TAKEOVER_S
    due.sort()
    try:
        if due and due[0][0] <= now:
            _, descriptor, response = due.pop(0)
            with socket.socket(fileno=descriptor) as connection:
                connection.send(response.encode())
            continue
        for key, _ in selector.select(min([next_heartbeat, *(due_at for due_at, _, _ in due)]) - now):
            if key.fileobj is listener:
                selector.register(listener.accept()[0], selectors.EVENT_READ, "")
            elif key.fileobj is heartbeats:
                heard = heartbeats.recv(16) and time.monotonic()
            else:
                selector.unregister(key.fileobj)
                receive(key.fileobj, key.data)
    except OSError:
        pass
