"""The test gate behind `.ci/run`."""
