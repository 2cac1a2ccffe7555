"""Records in the journal what Redis really holds, so that the rules need not trust the library."""
from __future__ import annotations

import json
from typing import Any

from logs import Journal
from plan import QUOTE, TYPES
from servers import Server, Shard, Topology

# One call describes all keys of a master, so that none expires or changes meanwhile.
DESCRIBE_KEYS = """#!lua flags=no-writes,allow-cross-slot-keys
local keys = {}
for _, key in ipairs(redis.call('KEYS', '*')) do
  local kind, length = redis.call('TYPE', key).ok, 0
  if kind == 'zset' then length = redis.call('ZCARD', key) end
  for _, entry in ipairs(kind == 'stream' and redis.call('XRANGE', key, '-', '+') or {}) do
    length = length + (string.find(key, ':history:') and entry[2][5] == 'k' and entry[2][6] or 1)
  end
  keys[#keys + 1] = {length, redis.call('MEMORY', 'USAGE', key, 'SAMPLES', 0), redis.call('PTTL', key), key}
end
return keys
"""


def key_of(partition: str) -> str:
    return f"evbus:history:{{{partition}}}"


def stored_letters(master: Server, partition: str) -> list[dict[str, Any]]:
    store = master.call("HGETALL", f"evbus:dead:{{{partition}}}:letters")
    return [json.loads(text) for field, text in zip(store[::2], store[1::2]) if field.startswith("e ")]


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

    def queued_requests(self) -> int:
        """The backlog of the group that answers requests."""
        partition = self.topology.partition_of(QUOTE)
        stream = f"evbus:group:{{{partition}}}:quoting:evbus:events:{QUOTE}"
        return int(self.topology.shard_of(partition).master.call("XLEN", stream))

    def record_entries(self, word: str, master: Server, partition: str, after: str = "0-0") -> None:
        for position, fields in master.call("XRANGE", key_of(partition), f"({after}", "+"):
            envelope = json.loads(fields[fields.index("e") + 1])
            ids = envelope.get("eventId") or envelope["id"]
            if "dead.id" in envelope.get("attrs", {}):
                continue
            ids = [ids] if isinstance(ids, str) else ids[::4]
            milliseconds, last = position.split("-")
            for number, event_id in enumerate(ids, int(last) - len(ids) + 1):
                self.journal.write(word, event_id, f"{milliseconds}-{number}")

    def record_dead_letters(self, master: Server, partition: str) -> None:
        for letter in stored_letters(master, partition):
            name = f"dead/{letter['attrs']['dead.group']}/{letter['attrs']['dead.id']}"
            self.journal.write("stored", name, letter.get("position", "0-0"))
            self.journal.write("burier", name, letter.get("source", "-"))
            self.journal.write("letter", name, letter["attrs"]["dead.attempts"], letter["attrs"]["dead.reason"])

    def trimmed_to(self, master: Server, partition: str) -> str | None:
        """The position of the oldest event, if there were older ones."""
        for position, fields in master.call("XRANGE", key_of(partition), "-", "+", "COUNT", 1):
            milliseconds, last = position.split("-")
            first = int(last) - int(dict(zip(fields[::2], fields[1::2])).get("k", 1)) + 1
            if first > 1:
                return f"{milliseconds}-{first}"
        return None

    def record_trimming(self) -> None:
        for partition in self.partitions:
            master = self.topology.shard_of(partition).master
            oldest = self.trimmed_to(master, partition) if master.responsive else None
            if oldest and oldest != self.oldest.get(partition):
                self.oldest[partition] = oldest
                self.journal.write("trimmed", partition, oldest)

    def record_old_master(self, old: Server, partition: str, kept: str) -> None:
        """Until it is demoted, it stores events and trims its history, and subscriptions read from it."""
        self.record_entries("stale", old, partition, kept)
        if oldest := self.trimmed_to(old, partition):
            self.journal.write("trimmed", partition, oldest)

    def record_keys(self) -> None:
        self.journal.write("keys")
        for shard in self.topology.shards:
            for description in shard.master.call("EVAL", DESCRIBE_KEYS, 0):
                self.journal.write("key", *description)
        for partition in self.partitions:
            for letter in stored_letters(self.topology.shard_of(partition).master, partition):
                self.journal.write("dead", letter["attrs"]["dead.group"])

    def record_all(self) -> None:
        self.journal.write("snapshot")
        for partition in self.partitions:
            self.record_entries("stored", self.topology.shard_of(partition).master, partition)
            self.record_dead_letters(self.topology.shard_of(partition).master, partition)
        self.record_trimming()
