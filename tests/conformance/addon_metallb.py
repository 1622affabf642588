"""Checks that a LAN client can reach the addresses that MetalLB assigns and announces."""

from addon_objects import apply, attempt, define, definition, manifest, read
from applications import NODES, eventually, ready_pods, spread_pods
from cluster import Cluster, Host

# MetalLB watches all of these kinds, and BGPPeer in two versions, even if it does not use BGP.
KINDS = (
    "BFDProfile",
    "BGPAdvertisement",
    "Community",
    "ConfigurationState",
    "IPAddressPool",
    "L2Advertisement",
    "ServiceBGPStatus",
    "ServiceL2Status",
)
CLIENT_ADDRESS = "192.0.2.100"
# MetalLB assigns the pool's addresses in order.
FIRST_ADDRESS = 50


def lan_client(cluster: Cluster) -> Host:
    """Adds a host without `steer`. It shares the second host's end of the link, so it can only reach the first host."""
    client = Host(cluster.second.stack, cluster.directory, "client")
    cluster.second.run("ip", "link", "add", "lan", "link", "eth0", "netns", str(client.holder.pid), "type", "macvlan")
    client.run("ip", "address", "add", f"{CLIENT_ADDRESS}/24", "dev", "lan")
    client.run("ip", "link", "set", "lan", "up")
    return client


class MetalLb:
    SUMMARY = "makes several Services on one port reachable from the LAN"

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.client = lan_client(cluster)
        self.addresses: dict[str, str] = {}
        peer = definition("metallb.io", "BGPPeer", "v1beta1", "v1beta2")
        define(cluster, peer, *(definition("metallb.io", kind, "v1beta1") for kind in KINDS))

    def check(self) -> None:
        self.add_service("web")

    def check_after(self, restart: str) -> None:
        self.add_service(f"after-{restart}")

    def add_service(self, name: str) -> None:
        """Creates a Service on port 80, and checks both its address and those of the earlier Services."""
        ready_pods(self.cluster, "controller", 1)
        for app in ("speaker", "web"):
            spread_pods(self.cluster, app, 2)
        spec = {"type": "LoadBalancer", "selector": {"app": "web"}, "ports": [{"port": 80}]}
        apply(self.cluster, manifest("v1", "Service", name, spec=spec))
        self.addresses[name] = f"192.0.2.{FIRST_ADDRESS + len(self.addresses)}"
        eventually("addresses of the Services", self.assigned, self.addresses)
        # Without its cached ARP entries, the client depends on a working speaker.
        self.client.run("ip", "neighbour", "flush", "all")
        for address in self.addresses.values():
            self.expect_both_nodes(address)

    def assigned(self) -> dict[str, str]:
        return {
            service["metadata"]["name"]: entry["ip"]
            for service in read(self.cluster, "services")["items"]
            for entry in service["status"].get("loadBalancer", {}).get("ingress", [])
        }

    def expect_both_nodes(self, address: str) -> None:
        def responses() -> set[str]:
            # Each pod responds with its node's name, and each request uses a new connection.
            options = ("--silent", "--show-error", "--fail-early", "--max-time", "2", "--header", "Connection: close")
            return set(attempt(self.client, "curl", *options, f"http://{address}/?[1-20]").splitlines())

        eventually(f"responses from {address}", responses, NODES)
