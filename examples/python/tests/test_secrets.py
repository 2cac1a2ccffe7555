"""No exception or warning shows the password of a URL."""

import traceback
import unittest
import warnings
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, Iterator
from urllib.parse import urlsplit

import evbus
from evbus.testing import RealServerWarning, Store

URLS = (
    "redis://user:canary@127.0.0.1:1",
    "rediss://:canary@127.0.0.1:1",
    "redis://127.0.0.1:1?password=canary",
    "user:canary@127.0.0.1:1",
    '"redis://user:canary@127.0.0.1:1"',
)
ARGUMENTS = ("url", "config_file", "env_prefix", "redis_host", "redis_path", "redis_username", "tls_ca_file")


class Secrets(unittest.TestCase):
    @contextmanager
    def without_password(self) -> Iterator[None]:
        try:
            yield
        except Exception:
            self.assertNotIn("canary", traceback.format_exc())

    def test_no_exception_shows_a_password(self) -> None:
        values: list[Any] = [one for url in URLS for one in (url, url + "\0", url.encode(), Path(url), urlsplit(url))]
        with closing(Store()), warnings.catch_warnings():
            warnings.simplefilter("error", RealServerWarning)  # so nothing connects
            for value in values:
                with self.subTest(value=value), self.without_password():
                    Store(value).close()
                for name in ARGUMENTS:
                    with self.subTest(name, value=value), self.without_password():
                        evbus.Bus(**{name: value}).close()


if __name__ == "__main__":
    unittest.main()
