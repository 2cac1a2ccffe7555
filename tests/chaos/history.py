"""Records in the journal what Redis really holds, so that the rules need not trust the library."""
from __future__ import annotations

import json

from logs import Journal
from plan import TYPES
from servers import Server, Shard, Topology


def key_of(partition: str) -> str:
    return f"evbus:history:{{{partition}}}"


class History:
    def __init__(self, topology: Topology, journal: Journal) -> None:
        self.topology, self.journal = topology, journal
        self.partitions = sorted({topology.partition_of(event_type) for event_type in TYPES})
        self.oldest: dict[str, str] = {}
        for event_type in TYPES:
            journal.write("partition", event_type, topology.partition_of(event_type))

    def partitions_on(self, shard: Shard) -> list[str]:
        return [partition for partition in self.partitions if self.topology.shard_of(partition) is shard]

    def newest(self, server: Server, partition: str) -> str:
        """Also works on a replica in a Cluster, which redirects plain reads."""
        return str(server.call("HGET", f"{key_of(partition)}:state", "last", readonly=True) or "0-0")

    def record_entries(self, word: str, master: Server, partition: str, after: str = "0-0") -> None:
        for position, fields in master.call("XRANGE", key_of(partition), f"({after}", "+"):
            envelope = json.loads(fields[fields.index("e") + 1])
            attributes, ids = envelope.get("attrs", {}), envelope.get("eventId") or envelope["id"]
            if "dead.id" in attributes:
                ids = f"dead/{attributes['dead.group']}/{attributes['dead.id']}"
            ids = [ids] if isinstance(ids, str) else ids[::4]
            milliseconds, last = position.split("-")
            for number, event_id in enumerate(ids, int(last) - len(ids) + 1):
                self.journal.write(word, event_id, f"{milliseconds}-{number}")

    def record_trimming(self) -> None:
        for partition in self.partitions:
            master = self.topology.shard_of(partition).master
            entries = master.responsive and master.call("XRANGE", key_of(partition), "-", "+", "COUNT", 1)
            if not entries or self.oldest.get(partition) == entries[0][0]:
                continue
            position, fields = entries[0]
            self.oldest[partition] = position
            milliseconds, last = position.split("-")
            first = int(last) - int(dict(zip(fields[::2], fields[1::2])).get("k", 1)) + 1
            if first > 1:
                self.journal.write("trimmed", partition, f"{milliseconds}-{first}")

    def record_all(self) -> None:
        self.journal.write("snapshot")
        for partition in self.partitions:
            self.record_entries("stored", self.topology.shard_of(partition).master, partition)
        self.record_trimming()
