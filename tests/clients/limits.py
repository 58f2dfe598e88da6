"""The time after which a wait of a client counts as a hang."""

import os

# Seconds. Below the hang limit of the test that runs the client, so that the client says what it has waited for.
TIMEOUT: int = round(120 * float(os.environ.get("DRAVE_TEST_TIMEOUT_SCALE", "1")))
