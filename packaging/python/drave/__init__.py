"""Disposable Kafka-compatible clusters for tests."""

from .cluster import Cluster, DraveError, Node, binary

__all__ = ["Cluster", "DraveError", "Node", "binary"]
