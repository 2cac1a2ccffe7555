"""Data and attributes cross the binding unchanged. Every language agrees with the C++ driver, so all agree."""

import json

from harness import Run, same, scenario

MIB = 1 << 20
TEXT = "Grüße, 東京 🎵"
EXACT_INTEGERS = ["123456789012345", "1766632815123456", "9007199254740991", "-9007199254740991"]
SAMPLES = [
    "none",
    *(f"json:{text}" for text in ("false", "null", "0", '""', "[]", "{}", *EXACT_INTEGERS)),
    *(f"json:{text}" for text in ("12345678901234567", "123456789012345678", "9223372036854775807")),
    f'json:{{"greeting":"{TEXT}","price":1.50,"escapes":"\\t\\u0000","id":1234567890123456789}}',
    "bytes:",
    "bytes:610062fffe0d0a00",
    f'json:"{"x" * (MIB - 2)}"',
    f"bytes:{'00800aff' * (MIB // 4)}",
]


@scenario("data")
def data_arrives_unchanged(run: Run) -> None:
    subject, peer = run.subject(), run.peer()
    for sender, receiver, type in ((subject, peer, "outward"), (peer, subject, "inward")):
        receiver.subscribe("s", type)
        for data in SAMPLES:
            sender.do("publish", type, data, f"@text={TEXT}")
        for call, data in zip(receiver.calls("s", len(SAMPLES)), SAMPLES):
            same(call.data, data, f"{type} data")
            same(call.attrs, [f"@text={TEXT}"], f"{type} attributes")


@scenario("data")
def decoded_values_survive_a_reply(run: Run) -> None:
    subject, peer = run.subject(), run.peer()
    subject.do("respond", "s", "echo")
    subject.do("connected")
    nested = f'{{"text":"{TEXT}","no":false,"nothing":null,"list":[1,2.5],"us":1766632815123456}}'
    for text in ("false", "0", '""', "0.1", *EXACT_INTEGERS, nested):
        kind, _, reply = peer.do("request", "echo", f"json:{text}", "@do=reply")[0].partition(":")
        same(kind, "json", f"the kind of the reply to {text}")
        same(json.dumps(json.loads(reply), sort_keys=True), json.dumps(json.loads(text), sort_keys=True), "the reply")
    same(peer.do("request", "echo", "bytes:00ff", "@do=reply"), ["bytes:00ff"], "the binary reply")


@scenario("data")
def requests_end_with_a_reply_or_an_error(run: Run) -> None:
    subject, peer = run.subject(), run.peer()
    peer.subscribe("s", "echo")
    subject.do("connected")
    for data in ("json:9223372036854775807", "bytes:00ff"):
        same(subject.do("request", "echo", data, "@do=reply"), [data], "the reply")
    same(subject.answer(subject.send("request", "echo", "none", "@do=fail"))[:2], ["error", "EREMOTE"], "a refusal")
    same(subject.answer(subject.send("request", "nobody", "none"))[:2], ["error", "ENORESPONDER"], "no responder")


@scenario("typed")
def attributes_keep_their_types(run: Run) -> None:
    attrs = ['@list:=[1,"a"]', "@no:=false", "@number:=7", '@object:={"a":1}', "@text=7", "@word=false"]
    subject, peer = run.subject(), run.peer()
    for sender, receiver, type in ((subject, peer, "outward"), (peer, subject, "inward")):
        receiver.subscribe("s", type)
        sender.do("publish", type, "none", *attrs)
        same(sorted(receiver.calls("s", 1)[0].attrs), attrs, f"{type} attributes")


@scenario("limits")
def oversized_event_is_refused(run: Run) -> None:
    subject = run.subject("event.max.bytes=1KiB")
    same(subject.answer(subject.send("publish", "big", f"bytes:{'00' * 1025}"))[:2], ["error", "ETOOBIG"], "publish")
    subject.do("publish", "big", f"bytes:{'00' * 1024}")
