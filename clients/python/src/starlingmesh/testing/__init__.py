"""Clusters for the tests of an application.

Mesh is a cluster in memory. It needs no sidecar and starts in milliseconds. Sidecars starts real ones with
`starling dev`. Both have the same methods, so that a test can use either::

    def test_each_instance_replies():
        with Mesh(nodes=2) as cluster:
            with create_app(cluster.sockets["node-1"]) as a, create_app(cluster.sockets["node-2"]):
                assert a.multicall("shop.served").values == [0, 0]
"""

from ._mesh import Mesh
from ._sidecars import Sidecars

__all__ = ["Mesh", "Sidecars"]
