"""Tests which errors of its client library each adapter reports as `fail`. Needs the libraries but no server."""

import importlib
import io
import json
import unittest
from unittest import mock

import kazoo.exceptions
import pika.exceptions
import psycopg.errors
import pymongo.errors

import schism_adapter

PUT = {"f": "put", "key": "k0", "value": 2}
CAS = {"f": "cas", "key": "k0", "expected": 1, "value": 2}


def respond(store, request, **attributes):
    """Returns the response of an adapter whose client has the given attributes instead of a connection."""
    with mock.patch("schism_adapter.serve") as serve:
        importlib.reload(importlib.import_module(f"{store}_adapter"))
    client_class, _, errors = serve.call_args.args[:3]
    client = client_class.__new__(client_class)
    vars(client).update(attributes, close=lambda: None, node=None)
    if store == "mongodb":
        client_class.last_server.address = None
    server = schism_adapter._Server(client_class, None, None, (OSError, *errors))
    server.idle[0, "n1"], server.output = client, io.StringIO()
    server.respond({"id": 0, "client": 0, "node": "n1", **request})
    return json.loads(server.output.getvalue())


def failing(method, *results):
    return mock.Mock(**{f"{method}.side_effect": results})


class DefiniteErrors(unittest.TestCase):
    def test_mongodb(self):
        errors = pymongo.errors
        for error, expected in [
            (errors.ServerSelectionTimeoutError(), "fail"),
            (errors.NotPrimaryError("not primary", {"code": 10107}), "fail"),
            (errors.NotPrimaryError("stepped down", {"code": 189}), "info"),
            (errors.NotPrimaryError("interrupted", {"code": 11602}), "info"),
            (errors.WriteConcernError("not primary", 10107, {"code": 10107}), "info"),
            (errors.WriteError("out of disk space", 14031, {"code": 14031}), "info"),
            (errors.AutoReconnect(), "info"),
        ]:
            for request in PUT, CAS:
                response = respond("mongodb", request, keys=failing("update_one", error))
                self.assertEqual(response["type"], expected, error)

    def test_mongodb_confirms_a_mismatch_with_a_read(self):
        keys = failing("update_one", mock.Mock(matched_count=0, upserted_id=None))
        keys.find_one.return_value = {"v": 7}
        self.assertEqual(respond("mongodb", CAS, keys=keys)["value"], 7)

    def test_postgres(self):
        errors = psycopg.errors
        for error in errors.DiskFull, errors.AdminShutdown, errors.QueryCanceled, errors.OperationalError:
            for request in PUT, CAS:
                self.assertEqual(respond("postgres", request, execute=mock.Mock(side_effect=error))["type"], "info")

    def test_rabbitmq(self):
        errors = pika.exceptions
        for error, expected in [
            (errors.UnroutableError([]), "fail"),
            (errors.NackError([]), "info"),
            (errors.ChannelClosedByBroker(541, "internal error"), "info"),
        ]:
            response = respond("rabbitmq", {"f": "enqueue", "value": 2}, channel=failing("basic_publish", error))
            self.assertEqual(response["type"], expected, error)
        # A dequeue is not a read: it may have removed a message.
        response = respond("rabbitmq", {"f": "dequeue"}, channel=failing("basic_get", errors.StreamLostError()))
        self.assertEqual(response["type"], "info")

    def test_zookeeper(self):
        errors = kazoo.exceptions
        for error in errors.ConnectionLoss, errors.SessionExpiredError, errors.OperationTimeoutError:
            for request in PUT, CAS:
                zk = failing("set", error)
                zk.get.return_value = b"1", mock.Mock(version=3)
                self.assertEqual(respond("zookeeper", request, zk=zk)["type"], "info")


unittest.main()
