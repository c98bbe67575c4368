"""Tests the command `move_replica` of the NATS system files against scripted responses of the JetStream API."""

import subprocess
import tempfile
import tomllib
import unittest
from pathlib import Path

SYSTEMS = Path(__file__).resolve().parents[4] / "sims/stores/systems"

# Replaces `api-request`. Each call prints and removes the first line of the file `responses`.
SCRIPTED_API = "head -n 1 responses && sed -i 1d responses"

BEFORE_MOVE = '{"leader":"n1","replicas":[{"name":"n2","current":true},{"name":"n3","current":true}]}'
DURING_MOVE = '{"leader":"n1","replicas":[{"name":"n2","current":true},{"name":"n4","current":false}]}'
AFTER_MOVE = '{"leader":"n1","replicas":[{"name":"n2","current":true},{"name":"n4","current":true}]}'


class MoveReplicaTest(unittest.TestCase):
    def test_waits_for_the_new_replica_after_a_confirmation(self):
        self.assert_waits_after('{"success":true}')

    def test_waits_for_the_new_replica_after_an_error(self):
        """In NATS 2.10.26, a server without a leader responds with this error while the leader removes the peer."""
        self.assert_waits_after('{"error":{"code":503,"err_code":10008}}')

    def assert_waits_after(self, removal_response):
        for system in ["nats", "nats-always"]:
            with self.subTest(system), tempfile.TemporaryDirectory() as directory:
                process = tomllib.loads((SYSTEMS / f"{system}.toml").read_text())["process"][0]
                script = process["files"]["move-replica"].replace("{node_count}", "4")
                Path(directory, "move-replica").write_text(script)
                Path(directory, "api-request").write_text(SCRIPTED_API)
                responses = Path(directory, "responses")
                responses.write_text("\n".join([BEFORE_MOVE, removal_response, BEFORE_MOVE, DURING_MOVE, AFTER_MOVE]))

                result = subprocess.run(["bash", "move-replica", "n3"], cwd=directory, capture_output=True, timeout=60)

                self.assertEqual(responses.read_text(), "", "the command ended before the move was complete")
                self.assertEqual(result.returncode, 0, result.stderr)


if __name__ == "__main__":
    unittest.main()
