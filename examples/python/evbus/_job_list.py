"""The types of Bus.jobs(); see evbus_jobs_json(3)."""

from typing import List, Literal, Optional, TypedDict

JobState = Literal["waiting", "in_flight", "retrying", "dead", "scheduled"]


class _JobEvent(TypedDict, total=False):
    correlation: Optional[str]
    envelope: str  # JSON text; only with data=True


class Job(_JobEvent):
    """A consumer group's copy of an event, or a scheduled event."""

    id: str
    type: str
    state: JobState
    group: Optional[str]
    group_type: Optional[str]
    time: Optional[str]
    age_ms: Optional[int]
    attempts: int
    holder: Optional[str]
    reason: Optional[str]
    next_at_ms: Optional[int]
    next_in_ms: Optional[int]
    blocked: bool
    ref: str


class JobPage(TypedDict):
    """More jobs may follow, even after an empty page, until `cursor` is None."""

    jobs: List[Job]
    cursor: Optional[str]
    scanned: int
    total: Optional[int]
