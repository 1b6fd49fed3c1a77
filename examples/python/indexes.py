"""Indexes a JSON field, and finds events by it.

python indexes.py
"""

from kimberlite import Client, DataClass

with Client.connect(["memory:"], tenant_id=1) as client:
    visits = client.create_stream("visits", DataClass.NON_PHI)
    client.append(visits, [b'{"mrn": "A-17"}', b'{"mrn": "B-4"}'])

    # cut-begin create
    client.create_index("visits", "$.mrn")
    rows = client.query("SELECT id FROM visits WHERE data ->> 'mrn' = ?", ["B-4"])
    print(rows[0]["id"])  # 1
    # cut-end
