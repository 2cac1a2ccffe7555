"""Stages a rollback of subscriptions that are newer than the snapshot or replica. See README.md."""
from __future__ import annotations

import time

from fleet import Fleet
from logs import CONNECTED_NOTICE
from plan import BILLED, BILLER, HOLDER, LISTED, LOGGED, MEMBER, REVIEWED

EVENTS = 20  # more than a member with size=1 has fetched
RESENDING_SECONDS = 0.7
STUCK_MS = 600000


class Newcomers:
    def __init__(self, fleet: Fleet) -> None:
        self.fleet = fleet
        self.connections: dict[str, int] = {}

    def subscribe(self, role: str, command: str) -> None:
        self.fleet.plan.roles[role].commands.append(command)
        self.fleet.send(role, command)
        self.fleet.await_subscriptions(role)

    def arrive(self) -> None:
        """Redis will lose all of this. The jobs of MEMBER wait, and only BILLER keeps running."""
        fleet = self.fleet
        for role in HOLDER, BILLER:
            self.subscribe(role, f"subscribe reviews {REVIEWED} 0 none - durable=reviews")
        fleet.send(MEMBER, f"slow {STUCK_MS}")
        for name, event_type in ("listing", LISTED), ("logging", LOGGED):
            self.subscribe(MEMBER, f"subscribe {name} {event_type} 0 wait - group={name} deliver=workers size=1")

        for role, event_type in (BILLER, REVIEWED), (BILLER, LISTED), (HOLDER, BILLED):
            fleet.send(role, f"flood {event_type} {EVENTS} 16")
        fleet.await_line(BILLER, b" end billing ", count=EVENTS)
        fleet.await_line(HOLDER, b" end reviews ", count=EVENTS)
        fleet.await_ticks(3)  # for the acknowledgements

        self.connections = {role: fleet.log(role).count(CONNECTED_NOTICE.encode())
                            for role in (HOLDER, BILLER, MEMBER)}
        for role in HOLDER, MEMBER:
            fleet.suspend(role)

    def await_resending(self, role: str) -> None:
        self.fleet.await_line(role, CONNECTED_NOTICE.encode(), count=self.connections[role] + 1)
        time.sleep(RESENDING_SECONDS)

    def come_back(self, holder_survives: bool) -> None:
        """The standby and the resent jobs reach Redis first, then the groups' member, and the holder last."""
        fleet = self.fleet
        self.await_resending(BILLER)
        fleet.resume(MEMBER)
        self.await_resending(MEMBER)
        if holder_survives:
            fleet.resume(HOLDER)
        else:
            fleet.kill(HOLDER)
            fleet.await_line(BILLER, b" confirmed reviews\n")
            fleet.start(HOLDER)
        fleet.send(MEMBER, "slow 0")
