"""Connects to a cluster. The client finds the leader and follows it through failovers.

python cluster.py [ADDRESS,ADDRESS,ADDRESS [TOKEN CA_FILE]]
"""

from __future__ import annotations

import sys

from kimberlite import Client


def main(addresses: str = "memory:", token: str | None = None, ca_file: str = "") -> None:
    members = addresses.split(",")
    # cut-begin connect
    # members = ["tls://db1.internal:5432", "tls://db2.internal:5432", "tls://db3.internal:5432"]
    with Client.connect(members, tenant_id=1, auth_token=token, tls_ca_file=ca_file) as client:
        print(f"connected: {len(client.streams())} streams")
    # cut-end


if __name__ == "__main__":
    main(*sys.argv[1:])
