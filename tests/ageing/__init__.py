"""Checks that the memory, the files and the metrics of a cluster reach a plateau under churn."""
