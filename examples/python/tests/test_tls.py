"""PEM settings as bytes, against a Redis that requires a client certificate."""

import codecs
import socket
import subprocess
import unittest
from pathlib import Path
from typing import Any

import evbus
from support import Redis


class PemBytes(unittest.TestCase):
    def setUp(self) -> None:
        self.redis = Redis()
        self.addCleanup(self.redis.remove)

    def certificate(self, name: str) -> Path:
        """A file with a self-signed certificate. Its key has the suffix .key."""
        path = Path(self.redis.folder.name, name)
        words = f"openssl req -x509 -newkey ed25519 -nodes -subj /CN={name} -addext subjectAltName=IP:127.0.0.1"
        subprocess.run([*words.split(), "-keyout", f"{path}.key", "-out", path], check=True, capture_output=True)
        return path

    def listen(self, certificate: Path) -> str:
        with socket.create_server(("127.0.0.1", 0)) as probe:
            port = probe.getsockname()[1]

        files = {"tls-cert-file": certificate, "tls-key-file": f"{certificate}.key", "tls-ca-cert-file": certificate}
        for name, value in {"bind": "127.0.0.1", **files, "tls-port": port}.items():
            command = ["redis-cli", "-s", self.redis.socket, "config", "set", name, str(value)]
            self.assertEqual(subprocess.check_output(command), b"OK\n")
        return f"rediss://127.0.0.1:{port}"

    def test_the_first_certificate_of_a_bundle_is_trusted(self) -> None:
        own, other = self.certificate("own"), self.certificate("other")
        url = self.listen(own)
        bundle = codecs.BOM_UTF8 + (own.read_bytes() + other.read_bytes()).replace(b"\n", b"\r\n")
        cert, key = bytearray(own.read_bytes()), memoryview(own.with_suffix(".key").read_bytes())

        for name in ("tls_ca_pem", "tls_ca_extra"):
            settings: dict[str, Any] = {name: bundle, "redis_connect_timeout": "60s", "close_timeout": "30s"}
            with self.subTest(name), evbus.Bus(url, tls_cert_pem=cert, tls_key_pem=key, **settings) as bus:
                bus.wait(30)

    def test_der_is_refused_with_the_name_of_the_setting(self) -> None:
        own = self.certificate("der")
        der = subprocess.check_output(["openssl", "x509", "-in", own, "-outform", "der"])
        with self.assertRaisesRegex(evbus.Error, "tls.ca.pem.*PEM"):
            evbus.Bus(self.listen(own), tls_ca_pem=der)

    def test_an_empty_file_does_not_select_the_cas_of_the_system(self) -> None:
        url = self.listen(self.certificate("empty"))
        for content in (b"", b"\r\n", b"\0", codecs.BOM_UTF8):
            with self.subTest(content), self.assertRaisesRegex(evbus.Error, "tls.ca.pem.*PEM"):
                evbus.Bus(url, tls_ca_pem=content).close()
