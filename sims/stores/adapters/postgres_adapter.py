"""PostgreSQL through psycopg: one table of keys and values, one transaction per statement. psycopg never retries."""

import psycopg

from schism_adapter import serve


class Client:
    server = "read-write"

    def __init__(self, node, config):
        self.connection = psycopg.connect(
            host=node,
            port=config.settings["port"],
            user="postgres",
            autocommit=True,
            target_session_attrs=self.server,
            connect_timeout=config.library_timeout_s,
            tcp_user_timeout=config.library_timeout_s * 1000,
        )
        self.execute = self.connection.execute
        # A read that writes to the log must be replicated like a write, so a deposed primary cannot complete it.
        commits_reads = config.settings.get("commits_reads", False)
        self.log_record = ", pg_logical_emit_message(true, 'read', '')" if commits_reads else ""

    def get(self, key):
        return self.execute(f"SELECT (SELECT v FROM kv WHERE k = %s){self.log_record}", [key]).fetchone()[0]

    def put(self, key, value):
        self.execute("INSERT INTO kv VALUES (%s, %s) ON CONFLICT (k) DO UPDATE SET v = excluded.v", [key, value])

    def delete(self, key):
        # A delete of an absent key logs nothing, which makes it a read.
        self.execute(f"WITH deleted AS (DELETE FROM kv WHERE k = %s) SELECT 1{self.log_record}", [key])

    def cas(self, key, expected, value):
        while True:
            if expected is None:
                cursor = self.execute("INSERT INTO kv VALUES (%s, %s) ON CONFLICT DO NOTHING", [key, value])
            else:
                cursor = self.execute("UPDATE kv SET v = %s WHERE k = %s AND v = %s", [value, key, expected])
            if cursor.rowcount:
                return expected
            # Retry if the key has changed to the expected value in the meantime.
            if (found := self.get(key)) != expected:
                return found

    def close(self):
        self.connection.close()


class Monitor(Client):
    server = "any"
    has_table = False

    def status(self):
        (is_replica,) = self.execute("SELECT pg_is_in_recovery()").fetchone()
        if not is_replica and not Monitor.has_table:
            self.execute("CREATE TABLE IF NOT EXISTS kv (k text PRIMARY KEY, v bigint)")
            Monitor.has_table = True
        return {"leader": not is_replica, "ready": True}


serve(Client, Monitor, [psycopg.Error])
