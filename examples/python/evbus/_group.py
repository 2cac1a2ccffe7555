"""Operations on a consumer group."""

from __future__ import annotations

from enum import Enum
from typing import Any, Callable, TypeVar

from ._answer import Answer, ask
from ._arguments import Name, as_count, as_optional_text
from ._lib import BusHandle, api

T = TypeVar("T")


class Group:
    """A consumer group, from Bus.group(); see evbus_group_pause(3). Answers are False if nothing has changed."""

    def __init__(self, bus: Callable[[], BusHandle], type: Name, name: Name) -> None:
        self._bus = bus
        self.type: str = type.value if isinstance(type, Enum) else type
        self.name: str = name.value if isinstance(name, Enum) else name

    def _ask(self, convert: Callable[[Any], T], verb: str, *arguments: int) -> Answer[T]:
        names = as_optional_text("type", self.type), as_optional_text("name", self.name)
        return ask(convert, getattr(api, f"evbus_group_{verb}_async"), self._bus(), *names, *arguments)

    def pause(self) -> Answer[bool]:
        """Stop deliveries to all members. The group keeps collecting events."""
        return self._ask(bool, "pause")

    def resume(self) -> Answer[bool]:
        return self._ask(bool, "resume")

    def purge(self) -> Answer[int]:
        """Remove the backlog; the answer is the number of events."""
        return self._ask(int, "purge")

    def delete(self) -> Answer[int]:
        """Remove the group with its backlog; the answer is the number of events."""
        return self._ask(int, "delete")

    def limit(self, events: int) -> Answer[bool]:
        """Limit the backlog; 0 removes the limit."""
        return self._ask(bool, "limit", as_count("events", events))
