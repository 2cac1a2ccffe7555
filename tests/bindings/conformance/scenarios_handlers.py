"""Handlers that fail, are cancelled, overlap, fall behind, or share work between processes."""

import json

from harness import Run, expect, numbered, same, scenario, settle, until


@scenario("failure")
def failed_job_is_retried_then_dead(run: Run) -> None:
    subject, peer = run.subject(), run.peer()
    peer.subscribe("dead", "job.dead")
    subject.subscribe("s", "job", "group=crew", "retries=2")
    peer.publish("job", ["bad"], "@do=fail")
    reason = peer.calls("dead", 1)[0].attr("dead.reason")
    expect("broken bad" in reason, f"the dead letter's reason lacks the error's text: {reason}")
    same([call.attempt for call in subject.calls("s", 3)], [1, 2, 3], "attempts")
    peer.publish("job", ["good"])
    same(subject.finished("s", 1), ["good"], "finished after the failures")


@scenario("failure")
def new_group_retries_a_job_from_the_past(run: Run) -> None:
    peer = run.peer()
    peer.publish("job", ["bad"], "@do=fail")
    subject = run.subject()
    subject.subscribe("s", "job", "group=crew", "from=all", "retries=1")
    same([call.attempt for call in subject.calls("s", 2)], [1, 2], "attempts")


@scenario("failure")
def durable_event_without_retries_is_completed_and_reported(run: Run) -> None:
    subject, peer = run.subject(), run.peer()
    subject.subscribe("s", "task", "durable=d", "from=all", "retries=0")
    peer.publish("task", ["good"])
    peer.publish("task", ["bad"], "@do=fail")
    until(lambda: subject.stat("s", "failed") == 1, "the failure to be counted")
    same(subject.stat("s", "delivered"), 1, "delivered")
    until(lambda: "broken bad" in subject.stderr(), "the error's text on standard error")
    subject.close()
    successor = run.subject()
    successor.subscribe("s", "task", "durable=d", "from=all")
    peer.publish("task", ["next"])
    same(successor.started("s", 1), ["next"], "events after the restart")


@scenario("failure")
def failed_responder_refuses_the_request(run: Run) -> None:
    subject, peer = run.subject(), run.peer()
    subject.do("respond", "s", "ask")
    subject.do("connected")
    answer = peer.answer(peer.send("request", "ask", "none", "id=q", "@do=fail"))
    same(answer[:2], ["error", "EREMOTE"], "the request's result")
    expect("broken q" in answer[2], f"the refusal lacks the error's text: {answer[2]}")


@scenario("failure")
def failed_observer_leaves_the_request_to_the_responder(run: Run) -> None:
    subject, responder, requester = run.subject(), run.peer(), run.peer()
    patterns = ("ask.*", ">", "glob:ask.price")
    for pattern in patterns:
        subject.subscribe(pattern, pattern)
    subject.do("open", "q")
    responder.subscribe("s", "ask.price")
    request = requester.send("request", "ask.price", "none", "id=q", "@do=hold,fail")
    until(lambda: all(subject.stat(pattern, "failed") == 1 for pattern in patterns), "the observers to fail")
    subject.do("flush")
    settle()
    early = requester.lines("answer")
    responder.do("open", "q")
    same(early, [], "results before the responder has finished")
    same(requester.answer(request)[:2], ["error", "EREMOTE"], "the responder's refusal")


@scenario("failure")
def group_refuses_a_request_on_the_last_attempt(run: Run) -> None:
    subject = run.subject("group.retries=1", "group.retry.delay=100ms")
    subject.do("respond", "option", "option", "group=crew", "retries=2")
    subject.do("respond", "setting", "setting", "group=crew")
    subject.do("connected")
    peer = run.peer()  # a bus that is already connected may not have heard of the groups yet
    for type, attempts in (("option", [1, 2, 3]), ("setting", [1, 2])):
        peer.subscribe(type, f"{type}.dead")
        answer = peer.answer(peer.send("request", type, "none", "id=q", "@do=fail"))
        same(answer[:2], ["error", "EREMOTE"], f"{type}: the request's result")
        subject.do("connected")  # its answer follows the lines of all calls so far
        same([call.attempt for call in subject.calls(type)], attempts, f"{type}: attempts before the refusal")
        expect("broken q" in answer[2], f"the refusal lacks the error's text: {answer[2]}")
        same(peer.calls(type, 1)[0].attr("dead.attempts"), str(len(attempts)), f"{type}: attempts in all")


@scenario("failure")
def group_refuses_a_request_whose_retry_would_be_late(run: Run) -> None:
    subject = run.subject("group.retry.delay=1h")
    subject.do("respond", "s", "ask", "group=crew")
    subject.do("connected")
    peer = run.peer()
    answer = peer.answer(peer.send("request", "ask", "none", "id=q", "@do=fail"))
    same(answer[:2], ["error", "EREMOTE"], "the request's result")
    expect("broken q" in answer[2] and "gave up" not in answer[2], f"it is not the handler's refusal: {answer[2]}")
    subject.close()
    operator = run.operator()
    operator.do("connected")
    (group,) = json.loads(operator.do("groups")[0])
    same([group[name] for name in ("waiting", "in_hand", "dead")], [0, 0, 0], "waiting, in-flight and dead jobs")


@scenario("sharing")
def claim_does_not_run_a_refused_request_again(run: Run) -> None:
    rivals, peer = (run.subject(), run.subject()), run.peer()
    for rival in rivals:
        rival.do("respond", "s", "ask", "claim=mailer")
        rival.do("connected")
    same(peer.answer(peer.send("request", "ask", "none", "id=q", "@do=fail"))[:2], ["error", "EREMOTE"], "the result")
    settle()
    for rival in rivals:
        rival.close()
    same([id for rival in rivals for id in rival.started("s")], ["q"], "handler calls")


@scenario("cancel")
def cancelled_member_leaves_the_request_to_the_group(run: Run) -> None:
    subject, successor = run.subject(), run.peer()
    subject.do("respond", "s", "ask", "group=crew", "retries=0")
    subject.do("connected")
    requester = run.peer()
    request = requester.send("request", "ask", "json:7", "id=q", "@do=hold,reply")
    subject.started("s", 1)
    subject.do("cancel", "s")
    successor.do("open", "q")
    successor.subscribe("s", "ask", "group=crew", "retries=0")
    same(requester.answer(request), ["ok", "json:7"], "the request's result")


@scenario("reject")
def rejected_or_overdue_job_is_dead(run: Run) -> None:
    subject, peer = run.subject(), run.peer()
    peer.subscribe("dead", "*.dead")
    subject.subscribe("rejecting", "job", "group=crew")
    subject.subscribe("hanging", "slow", "group=crew", "retries=0", "timeout=100ms")
    peer.publish("job", ["bad"], "@do=reject")
    letter = peer.calls("dead", 1)[0]
    same((letter.attr("dead.reason"), letter.attr("dead.attempts")), ("rejected bad", "1"), "the dead letter")
    peer.publish("slow", ["hung"], "@do=hold")
    letter = peer.calls("dead", 2)[1]
    same(letter.attr("dead.id"), "hung", "the overdue job")
    peer.do("open", letter.id)  # a dead letter has the attributes of its job
    subject.do("open", "hung")


@scenario("failure")
def postponed_job_waits_without_using_an_attempt(run: Run) -> None:
    subject, operator = run.subject(), run.operator()
    operator.publish("job", ["busy"], "@do=postpone")
    operator.publish("job", ["good"])
    for way in ("subscribe", "loop"):
        subject.do(way, way, "job", f"group={way}", "from=all", "retries=0")
        same(subject.finished(way, 1), ["good"], f"{way}: finished")
        query = ("jobs", "type=job", f"group={way}", "state=retrying")
        until(lambda: json.loads(operator.do(*query)[0]), "the job to be postponed")
        (job,) = json.loads(operator.do(*query)[0])
        expect(3000 < job["next_in_ms"] / 1000 < 3700, f"{way}: it is not due in an hour: {job}")
        operator.do("run", job["ref"])
        same([call.attempt for call in subject.calls(way, 3)], [1, 1, 1], f"{way}: attempts")
    same(subject.stat("subscribe", "failed"), 0, "failures")


@scenario("failure")
def only_a_job_can_be_postponed(run: Run) -> None:
    subject, peer = run.subject(), run.peer()
    peer.publish("task", ["busy"], "@do=postpone")
    subject.subscribe("s", "task", "durable=d", "from=all", "retries=1")
    same([call.attempt for call in subject.calls("s", 2)], [1, 2], "attempts")
    until(lambda: "can be postponed" in subject.stderr(), "the error's text on standard error")


@scenario("failure")
def durable_event_is_retried_in_place_then_skipped(run: Run) -> None:
    subject, peer = run.subject(), run.peer()
    subject.subscribe("s", "task", "durable=d", "from=all", "retries=2")
    peer.publish("task", ["bad"], "@do=fail")
    peer.publish("task", ["good"])
    same(subject.finished("s", 1), ["good"], "finished after the failures")
    same([call.attempt for call in subject.calls("s", 4)], [1, 2, 3, 1], "attempts")


@scenario("failure")
def failed_durable_event_is_retried_and_left_to_the_successor(run: Run) -> None:
    subject, peer = run.subject(), run.peer()
    peer.publish("task", ["bad"], "@do=fail")
    peer.publish("task", ["good"])
    subject.subscribe("s", "task", "durable=d", "from=all")  # a binding may take both in one batch
    subject.started("s", 3)
    subject.close()
    same(set(subject.started("s")), {"bad"}, "started")
    successor = run.subject()
    successor.subscribe("s", "task", "durable=d", "retries=0")
    same(successor.started("s", 2), ["bad", "good"], "started after the restart")


@scenario("cancel")
def cancelled_work_is_returned(run: Run) -> None:
    subscriptions = {"group": ("group=crew", "retries=0"), "durable": ("durable=d", "from=all")}
    subject, peer = run.subject(), run.peer()
    for sub, options in subscriptions.items():
        subject.subscribe(sub, "job", *options)
    peer.publish("job", ["done"])
    peer.publish("job", ["cancelled"], "@do=hold")
    peer.publish("job", ["waiting"])
    for sub in subscriptions:
        subject.started(sub, 2)
        subject.do("cancel", sub)
    subject.close()
    successor = run.subject()
    successor.do("open", "cancelled")
    for sub, options in subscriptions.items():
        same(subject.started(sub), ["done", "cancelled"], f"{sub}: started")
        same(subject.finished(sub), ["done"], f"{sub}: finished")
        successor.subscribe(sub, "job", *options)
        same(sorted(successor.finished(sub, 2)), ["cancelled", "waiting"], f"{sub}: events after the restart")
    same([call.attempt for call in successor.calls("group")], [1, 1], "attempts")


def check_concurrency(run: Run, *options: str) -> None:
    subject, peer = run.subject("workers=3"), run.peer()
    subject.subscribe("s", "job.*", "concurrency=3", "key=attr:k", *options)
    for id in ("a1", "a2", "b1", "c1", "d1"):
        peer.publish("job.new", [id], "@do=hold", f"@k={id[0]}")
    subject.started("s", 3)
    settle()
    same(sorted(subject.started("s")), ["a1", "b1", "c1"], "in flight")
    subject.do("open", "b1")
    same(subject.started("s", 4)[3], "d1", "started while the key of a2 is busy")
    subject.do("open", "a1")
    same(subject.started("s", 5)[4], "a2", "started when its key is free")
    for id in ("a2", "c1", "d1"):
        subject.do("open", id)
    subject.finished("s", 5)


@scenario("concurrency")
def concurrency_keeps_key_order(run: Run) -> None:
    check_concurrency(run)


@scenario("concurrency")
def concurrency_keeps_key_order_in_a_group(run: Run) -> None:
    check_concurrency(run, "group=crew")


@scenario("limits")
def overflow_is_caught_up_or_reported(run: Run) -> None:
    subject, peer = run.subject("workers=3"), run.peer()
    subject.subscribe("slow", "evbus.slow")
    subject.subscribe("lagging", "task", "size=10")
    subject.subscribe("dropping", "task", "size=10", "full=drop-newest")
    peer.publish("task", ["first"], "@do=hold")
    subject.started("lagging", 1)
    subject.started("dropping", 1)
    peer.publish("task", numbered(150))
    until(lambda: subject.stat("dropping", "dropped") > 0, "a drop to be counted")
    subject.wait_for(lambda: any("drop-newest" in call.data for call in subject.calls("slow")), "evbus.slow")
    subject.do("open", "first")
    same(subject.finished("lagging", 151), ["first", *numbered(150)], "events with the default policy")
    until(lambda: len(subject.finished("dropping")) + subject.stat("dropping", "dropped") == 151,
          "each event to be handled or counted as dropped")


@scenario("limits")
def default_backlog_holds_a_burst(run: Run) -> None:
    """More than the 1,000 events and 4 MiB that the settings report. A policy that drops leaves no second chance."""
    subject, peer = run.subject(), run.peer()
    subject.subscribe("s", "row", "full=drop-newest")
    peer.publish("row", ["first"], "@do=hold")
    subject.started("s", 1)
    burst = numbered(1500)
    for id in burst:
        peer.send("publish", "row", f'json:"{"x" * 4000}"', f"id={id}")
    peer.do("flush")
    until(lambda: subject.stat("s", "queued") > 1200 or subject.stat("s", "dropped"), "the backlog to fill")
    same(subject.stat("s", "dropped"), 0, "dropped events")
    subject.do("open", "first")
    same(subject.finished("s", 1 + len(burst)), ["first", *burst], "the handler's events")


@scenario("sharing")
def standby_takes_over_from_the_leader(run: Run) -> None:
    leader, standby, peer = run.subject(), run.subject(), run.peer()
    leader.subscribe("s", "task", "leader=chief", "from=all")
    until(lambda: leader.stat("s", "leading"), "the election")
    standby.subscribe("s", "task", "leader=chief", "from=all", "retries=0")
    peer.publish("task", ["good"])
    peer.publish("task", ["bad"], "@do=fail")
    same(leader.started("s", 3)[:3], ["good", "bad", "bad"], "the leader's events")
    same(standby.stat("s", "leading"), 0, "the standby's statistic")
    leader.close()
    peer.publish("task", ["next"])
    same(standby.started("s", 2), ["bad", "next"], "the successor's events")
    old, new = (int(driver.calls("s")[0].attr("evbus.fence")) for driver in (leader, standby))
    expect(new > old, f"the fencing token went from {old} to {new}")


@scenario("sharing")
def claimed_event_is_handled_once(run: Run) -> None:
    rivals, peer = (run.subject(), run.subject()), run.peer()
    for rival in rivals:
        rival.subscribe("s", "task", "claim=mailer")
    peer.publish("task", numbered(20))
    until(lambda: sum(len(rival.finished("s")) for rival in rivals) >= 20, "all events")
    for rival in rivals:
        rival.close()
    same(sorted(id for rival in rivals for id in rival.started("s")), sorted(numbered(20)), "handled events")


@scenario("sharing")
def polls_reach_the_handler(run: Run) -> None:
    subject = run.subject()
    subject.subscribe("s", "task", "poll=20ms", "when=always")
    same({call.type for call in subject.calls("s", 3)}, {"evbus.poll"}, "event types")
    expect(subject.stat("s", "polled") >= 2, "polls are not counted")


@scenario("limits")
def backlog_limit_admits_only_follow_ups(run: Run) -> None:
    member = run.peer()
    member.subscribe("s", "out", "group=next")
    member.close()
    subject, peer = run.subject(), run.operator()
    peer.do("connected")
    peer.do("group", "limit", "out", "next", 1)
    peer.publish("out", ["first"])
    subject.subscribe("s", "job", "group=crew")
    peer.publish("job", numbered(3), "@do=hold,publish")
    subject.started("s", 1)
    subject.do("publish", "out", "none", "id=ordinary")
    answer = subject.answer(subject.send("flush"))
    expect("backlog limit" in answer[-1], f"a publisher beside a running handler was not limited: {answer}")
    for id in numbered(3):
        subject.do("open", id)
    subject.finished("s", 3)
    subject.do("flush")
    peer.subscribe("s", "out", "group=next")
    same(sorted(peer.started("s", 4)), [*numbered(3), "first"], "the events of the full group")
