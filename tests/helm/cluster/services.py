"""The addresses and names of Services: kube-proxy and CoreDNS."""

from .control_plane import KUBECONFIG
from .node import ADDRESS, PODS, Node

# Only this namespace's names are cached, for the 30 s that many clusters use. That delays each restart of a pod.
CACHED_NAMESPACE = "cached"
RECORDS = f"""bind {ADDRESS}
  kubernetes cluster.local {{
    kubeconfig {KUBECONFIG} test
    ttl 30
  }}"""
COREFILE = f"""
{CACHED_NAMESPACE}.svc.cluster.local {{
  {RECORDS}
  cache 30
}}
cluster.local {{
  {RECORDS}
}}
. {{
  bind {ADDRESS}
  template ANY ANY {{
    rcode NXDOMAIN
  }}
}}
"""


def start(node: Node) -> None:
    # With 0, kube-proxy leaves these settings of the kernel alone.
    limits = ("max-per-core", "tcp-timeout-established", "tcp-timeout-close-wait")
    conntrack = [f"--conntrack-{limit}=0" for limit in limits]
    node.start("kube-proxy", f"--kubeconfig={KUBECONFIG}", f"--cluster-cidr={PODS}", "--masquerade-all", *conntrack)
    node.start("coredns", f"-conf={node.write('Corefile', COREFILE)}")
