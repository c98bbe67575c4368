"""MariaDB through PyMySQL: gets and puts on one table."""

import pymysql

from schism_adapter import serve


class Client:
    def __init__(self, node, config):
        timeouts = dict.fromkeys(["connect_timeout", "read_timeout"], config.library_timeout_s)
        self.connection = pymysql.connect(host=node, user="root", autocommit=True, **timeouts)
        self.cursor = self.connection.cursor()
        self.cursor.execute("CREATE DATABASE IF NOT EXISTS schism")
        self.cursor.execute("CREATE TABLE IF NOT EXISTS schism.kv (k VARCHAR(20) PRIMARY KEY, v BIGINT)")

    def get(self, key):
        self.cursor.execute("SELECT (SELECT v FROM schism.kv WHERE k = %s)", [key])
        return self.cursor.fetchone()[0]

    def put(self, key, value):
        self.cursor.execute("REPLACE INTO schism.kv VALUES (%s, %s)", [key, value])

    def close(self):
        self.connection.close()


serve(Client, errors=[pymysql.Error])
