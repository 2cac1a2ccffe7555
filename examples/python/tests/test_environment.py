"""Which environment variables reach a program that has its own settings."""

from __future__ import annotations

import os
import unittest
from unittest import mock

import evbus
from evbus._options import Setting, Settings


def resolve(variables: dict[str, str], prefix: str | None = None, **values: Setting) -> Settings:
    with mock.patch.dict(os.environ, variables, clear=True):
        return Settings(values, None, prefix, None)


class Environment(unittest.TestCase):
    def test_a_named_server_gets_no_password_of_a_cache(self) -> None:
        self.assertEqual(resolve({"REDIS_PASSWORD": "p"}, redis_host="own").get("redis.password"), "")
        self.assertEqual(resolve({"EVBUS_REDIS_PASSWORD": "p"}, redis_host="own").get("redis.password"), "****")

    def test_a_skipped_variable_changes_no_destination_silently(self) -> None:
        for name, value, keyword in (
            ("REDIS_DB", "1", "redis_db"),
            ("REDIS_TLS", "true", "tls_enabled"),
            ("REDIS_PORT", "7000", "redis_port"),
            ("EVENT_CHANNEL_PREFIX", "shop:", "channel_prefix"),
            ("ENABLE_REDIS_EVENTS", "false", "bus_mode"),
        ):
            with self.subTest(name), self.assertRaisesRegex(evbus.Error, f"pass {keyword}="):
                resolve({name: value}, redis_host="own")

    def test_the_remedies_work(self) -> None:
        cache = {"REDIS_DB": "1", "REDIS_TLS": "true"}
        self.assertEqual(resolve(cache, redis_host="own", redis_db=0, tls_enabled=False).get("redis.db"), "0")
        self.assertEqual(resolve(cache, "", redis_host="own").get("redis.db"), "1")

    def test_variables_that_change_nothing_are_no_error(self) -> None:
        cache = {"REDIS_URL": "rediss://:p@cache:7000/1", "REDIS_HOST": "cache"}
        self.assertEqual(resolve(cache, redis_url="redis://own").get("redis.db"), "0")
        self.assertEqual(resolve(cache, bus_mode="local-only").get("bus.mode"), "local-only")
        self.assertEqual(resolve(cache, bus_name="shop").get("redis.db"), "1")
        self.assertEqual(resolve({"REDIS_HOST": "cache"}, redis_path="/own").get("redis.path"), "/own")
