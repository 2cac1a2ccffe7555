"""The library's advice, as a Python program must write it."""

from support import WithRedis


class Advice(WithRedis):
    def test_a_new_group_names_the_keyword_for_skipped_jobs(self) -> None:
        producer = self.open()
        producer.publish("job", 1)
        producer.flush(30)
        producer.subscribe("*", lambda job: None, group="crew").wait(30)

        with self.assertLogs("evbus", "WARNING") as logs, self.bus(close_timeout="30s") as worker:
            worker.subscribe("job", lambda job: None, group="crew").wait(30)

        self.assertRegex("\n".join(logs.output), 'from_="now" silences.*subscribe with from_="all"')
