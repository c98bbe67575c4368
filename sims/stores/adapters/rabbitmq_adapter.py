"""RabbitMQ through pika: one quorum queue, with publisher confirms. pika never retries.

A message is acknowledged on delivery. It is therefore never received twice, but it is lost if the response is lost.
"""

import base64

import pika

from schism_adapter import Refused, http_json, parse_value, serve

QUEUE = "schism"
HEADERS = {"authorization": "Basic " + base64.b64encode(b"guest:guest").decode(), "content-type": "application/json"}


class Client:
    def __init__(self, node, config):
        timeout_s = config.library_timeout_s
        # An idle blocking connection sends no heartbeats, so TCP has to detect a dead peer.
        tcp_options = {"TCP_USER_TIMEOUT": timeout_s * 1000}
        parameters = pika.ConnectionParameters(
            node,
            config.settings["port"],
            heartbeat=0,
            tcp_options=tcp_options,
            socket_timeout=timeout_s,
            stack_timeout=2 * timeout_s,
        )
        self.connection = pika.BlockingConnection(parameters)
        self.channel = self.connection.channel()
        self.channel.confirm_delivery()

    def enqueue(self, value):
        persistent = pika.BasicProperties(delivery_mode=2)
        try:
            self.channel.basic_publish("", QUEUE, str(value), persistent, mandatory=True)
        except pika.exceptions.UnroutableError as error:
            raise Refused("no such queue") from error

    def dequeue(self):
        method, _, body = self.channel.basic_get(QUEUE, auto_ack=True)
        return parse_value(body) if method else None

    def close(self):
        self.connection.close()


class Monitor:
    """Uses the management plugin, because AMQP does not report which node leads a queue."""

    def __init__(self, node, config):
        self.node, self.config = node, config

    def api(self, path, method="GET", body=None):
        port, timeout_s = self.config.settings["management_port"], self.config.library_timeout_s
        return http_json(self.node, port, f"/api/{path}", method, body, HEADERS, timeout_s)

    def status(self):
        nodes = self.config.nodes
        for queue in self.api("queues"):
            online = queue.get("online") or []
            return {"leader": queue.get("leader") == f"rabbit@{self.node}", "ready": len(online) == len(nodes)}
        # Declare the queue only once all nodes have joined, because it is replicated only to nodes that are already in
        # the cluster.
        if self.node == nodes[0] and sum(bool(node.get("running")) for node in self.api("nodes")) == len(nodes):
            self.api(f"queues/%2F/{QUEUE}", "PUT", {"durable": True, "arguments": {"x-queue-type": "quorum"}})
        return {"leader": False, "ready": False}

    def close(self):
        pass


serve(Client, Monitor, [pika.exceptions.AMQPError, pika.adapters.utils.connection_workflow.AMQPConnectorException])
