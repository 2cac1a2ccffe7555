"""One short check for each of the other capabilities."""

import json
import time

from harness import Run, expect, numbered, same, scenario, until


@scenario("history")
def history_delay_and_locks(run: Run) -> None:
    subject, peer = run.subject(), run.peer()
    subject.publish("task", numbered(3))
    same(subject.do("history", "type=task"), numbered(3)[::-1], "the history")
    subject.do("publish", "later", "none", "id=a", "delay=3600000")  # without a flush
    same([subject.do("unschedule", "later", "a") for _ in range(2)], [["1"], ["0"]], "cancelling twice")
    peer.do("connected")
    same([subject.do("lock", "k"), peer.do("lock", "k")], [["1"], ["0"]], "two processes lock one key")
    subject.do("unlock", "k")
    until(lambda: peer.do("lock", "k") == ["1"], "the key to be released")
    same(subject.do("lock", "k"), ["0"], "locking a key that is held")


@scenario("due")
def event_is_published_at_its_due_time(run: Run) -> None:
    subject, peer = run.subject(), run.peer()
    peer.subscribe("s", "later")
    now_ms = int(time.time() * 1000)
    subject.publish("later", ["far"], f"due={now_ms + 3600000}")
    subject.publish("later", ["near"], f"due={now_ms + 100}")
    same(peer.started("s", 1), ["near"], "due events")
    same(peer.do("unschedule", "later", "far"), ["1"], "cancelling the other event")


@scenario("report")
def report_identifies_a_duplicate(run: Run) -> None:
    subject = run.subject("publish.dedup=10m")
    same([subject.do("report", "task", "none", "id=a") for _ in range(2)], [["acked"], ["duplicate"]], "reports")


@scenario("report")
def report_fails_without_redis(run: Run) -> None:
    no_server = ("redis.path=", "redis.ping.timeout=", "redis.connect.timeout=")
    subject = run.subject(*no_server)
    same(subject.answer(subject.send("report", "task", "none"))[:2], ["error", "EAWAY"], "the answer")
    run.subject(*no_server, "bus.mode=local-only").do("report", "task", "none")


@scenario("dead")
def dead_letter_is_retried_and_dropped(run: Run) -> None:
    subject, peer = run.subject(), run.peer()
    peer.subscribe("s", "job", "group=crew", "retries=0")
    subject.subscribe("dead", "job.dead")
    peer.publish("job", ["bad"], "@do=fail")
    same(subject.started("dead", 1), subject.do("history", "type=job", "dead=yes"), "dead letters")
    same(subject.do("dead", "retry", "job"), ["1"], "retrying")
    same(peer.started("s", 2), ["bad", "bad"], "deliveries")
    subject.started("dead", 2)
    same(subject.do("dead", "drop", "job"), ["1"], "dropping")
    same(subject.do("history", "type=job", "dead=yes"), [], "dead letters at the end")


@scenario("groups")
def group_is_inspected_and_controlled(run: Run) -> None:
    member = run.peer()
    member.subscribe("s", "job", "group=crew")
    member.close()
    subject = run.subject()
    subject.do("connected")
    subject.publish("job", numbered(3))
    same(subject.do("group", "pause", "job", "crew"), ["1"], "pause")
    same(subject.do("group", "limit", "job", "crew", 50), ["1"], "limit")
    (group,) = json.loads(subject.do("groups")[0])
    same([group[key] for key in ("group", "waiting", "paused", "limit")], ["crew", 3, True, 50], "statistics")
    same(subject.do("group", "purge", "job", "crew"), ["3"], "purge")
    same(subject.do("group", "resume", "job", "crew"), ["1"], "resume")
    same(subject.do("group", "delete", "job", "crew"), ["0"], "delete")
    same(subject.answer(subject.send("group", "pause", "job", "crew"))[:2], ["error", "ENOENT"], "a deleted group")


@scenario("trace")
def hooks_trace_publishing_and_handlers(run: Run) -> None:
    own, other = (f"00-{digit * 32}-{digit * 16}-01" for digit in "12")
    subject, peer = run.subject(f"@trace={own}"), run.peer()
    peer.subscribe("s", "outward")
    subject.subscribe("s", "inward")
    subject.publish("outward", ["a"])
    same(peer.calls("s", 1)[0].attr("traceparent"), own, "the published trace context")
    peer.publish("inward", ["good"], f"@traceparent={other}")
    peer.publish("inward", ["bad"], f"@traceparent={other}", "@do=fail")
    same(subject.lines("trace", count=2), [[other, "ok"], [other, "failed"]], "traced handlers")


@scenario("log")
def logger_receives_the_library_log(run: Run) -> None:
    subject = run.subject("@log", "redis.username=nobody", "redis.password=wrong-secret")
    subject.wait_for(lambda: any("password" in "".join(line) for line in subject.lines("log")), "a warning")
    expect("wrong-secret" not in str(subject.lines("log")), "the log contains the password")


@scenario("metrics")
def metrics_count_failed_handlers(run: Run) -> None:
    subject = run.subject()
    subject.subscribe("s", "task")
    subject.publish("task", ["bad"], "@do=fail")

    def counted() -> bool:
        handled = (line for line in subject.do("metrics") if line.startswith("evbus_events_handled_total{"))
        return any(line.endswith('result="failed"} 1') for line in handled)

    until(counted, "the failure in the metrics")


@scenario("password")
def password_source_follows_a_rotation(run: Run) -> None:
    run.server.call("ACL", "SETUSER", run.name, "on", ">first", "~*", "&*", "+@all")
    subject = run.subject(f"redis.username={run.name}", "@password=first")
    subject.publish("task", ["before"])
    subject.do("password", "second")
    run.server.call("ACL", "SETUSER", run.name, "resetpass", ">second")
    run.server.call("CLIENT", "KILL", "USER", run.name)
    subject.publish("task", ["after"])


@scenario("settings")
def settings_come_from_a_file_or_a_prefix(run: Run) -> None:
    peer = run.peer()
    peer.subscribe("s", "task")
    file = run.folder / "evbus.conf"
    file.write_text(f"key.prefix = {run.prefix}\n")
    run.subject("key.prefix=", f"@file={file}").publish("task", ["file"])
    run.subject("key.prefix=", "@env=SHOP_", environment={"SHOP_KEY_PREFIX": run.prefix}).publish("task", ["env"])
    same(peer.started("s", 2), ["file", "env"], "events under the configured key prefix")


@scenario("data")
def the_environment_completes_the_settings(run: Run) -> None:
    peer = run.peer()
    peer.subscribe("s", "task")
    prefix = {"EVBUS_KEY_PREFIX": run.prefix}
    server = {"EVBUS_REDIS_PATH": str(run.server.socket)}
    cache = {"REDIS_URL": f"unix://{run.folder}/cache?db=1"}
    run.subject("key.prefix=", "redis.path=", environment={**prefix, **server}).publish("task", ["inherited"])
    same(peer.started("s", 1), ["inherited"], "events through the environment's server")

    url = f"redis.url=unix://{run.server.socket}"
    run.subject("key.prefix=", "redis.path=", url, environment={**prefix, **cache}).publish("task", ["own"])
    same(peer.started("s", 2), ["inherited", "own"], "events through the program's server")


@scenario("reconnect")
def reconnect_revives_a_bus_that_gave_up(run: Run) -> None:
    run.server.call("ACL", "SETUSER", run.name, "on", ">secret", "~*", "&*", "+@all")
    subject = run.subject(f"redis.username={run.name}", "redis.password=secret", "reconnect.max.retries=0",
                          "health.require.redis=yes")
    until(lambda: subject.do("ready") == ["1"], "readiness")
    run.server.call("ACL", "SETUSER", run.name, "off")
    run.server.call("CLIENT", "KILL", "USER", run.name)
    until(lambda: subject.do("ready") == ["0"], "the lost connection to end readiness")
    run.server.call("ACL", "SETUSER", run.name, "on")

    def revived() -> bool:
        if subject.do("ready") == ["1"]:
            return True
        subject.do("reconnect")
        return False

    until(revived, "readiness after reconnecting")
