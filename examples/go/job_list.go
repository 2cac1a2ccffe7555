package evbus

// #include <evbus.h>
import "C"

import (
	"context"
	"encoding/json"
	"strconv"
)

// JobState says where a job is.
type JobState string

// The states of a job.
const (
	JobWaiting   JobState = "waiting"
	JobInFlight  JobState = "in_flight"
	JobRetrying  JobState = "retrying"
	JobDead      JobState = "dead"
	JobScheduled JobState = "scheduled"
)

// JobQuery selects jobs. Zero fields select all.
type JobQuery struct {
	Type   string // a pattern for the event's type
	Group  string
	State  JobState
	ID     string
	Limit  int    // default 100
	Cursor string // from the previous page of the same query

	Correlation string
	Data        bool // fills in each job's Envelope
}

// Job is a consumer group's copy of an event, or a scheduled event: see "man 3 evbus_jobs_json". Fields that do
// not apply are zero.
type Job struct {
	ID        string   `json:"id"`
	Type      string   `json:"type"`
	State     JobState `json:"state"`
	Group     string   `json:"group"`
	GroupType string   `json:"group_type"`
	Time      string   `json:"time"`
	AgeMS     int64    `json:"age_ms"`
	Attempts  int64    `json:"attempts"`
	Holder    string   `json:"holder"`
	Reason    string   `json:"reason"`
	NextAtMS  int64    `json:"next_at_ms"`
	NextInMS  int64    `json:"next_in_ms"`
	Blocked   bool     `json:"blocked"`
	Ref       string   `json:"ref"` // for RunJob and RemoveJob

	Correlation string `json:"correlation"`
	Envelope    string `json:"envelope,omitempty"` // JSON text
}

// JobPage is one page of jobs. More may follow, even after an empty page, until Cursor is empty.
type JobPage struct {
	Jobs    []Job  `json:"jobs"`
	Cursor  string `json:"cursor"`
	Scanned int64  `json:"scanned"`
	Total   int64  `json:"total"` // only for a query with an ID or Correlation
}

func (q JobQuery) options() options {
	given := options{"type": q.Type, "group": q.Group, "state": string(q.State), "id": q.ID, "cursor": q.Cursor}
	given["correlation"] = q.Correlation
	if q.Data {
		given["data"] = "yes"
	}
	for key, value := range given {
		if value == "" {
			delete(given, key)
		}
	}
	if q.Limit != 0 {
		given["limit"] = strconv.Itoa(q.Limit)
	}
	return given
}

// Jobs returns one page of the jobs that the query selects.
func (b *Bus) Jobs(ctx context.Context, query JobQuery) (page JobPage, err error) {
	given := query.options().String()
	if err := check(given); err != nil {
		return page, err
	}
	found, err := b.ask(ctx, func(queue *C.evbus_queue, tag C.int64_t) C.int {
		return C.evbus_queue_jobs_json(queue, text(given), tag)
	})
	if err == nil {
		err = json.Unmarshal([]byte(found.text), &page)
	}
	return page, err
}

// RunJob runs a scheduled, retrying or dead job now. It returns false if the job has moved since it was listed,
// and fails with ErrRemote if the job is waiting or in flight.
func (b *Bus) RunJob(ctx context.Context, ref string) (bool, error) {
	if err := check(ref); err != nil {
		return false, err
	}
	done, err := b.ask(ctx, func(queue *C.evbus_queue, tag C.int64_t) C.int {
		return C.evbus_queue_job_run(queue, text(ref), tag)
	})
	return done.result == 1, err
}

// RemoveJob removes a job. It returns false if the job has moved since it was listed, and fails with ErrRemote
// while the job is in flight.
func (b *Bus) RemoveJob(ctx context.Context, ref string) (bool, error) {
	if err := check(ref); err != nil {
		return false, err
	}
	done, err := b.ask(ctx, func(queue *C.evbus_queue, tag C.int64_t) C.int {
		return C.evbus_queue_job_remove(queue, text(ref), tag)
	})
	return done.result == 1, err
}
