#!/usr/bin/env bash
# The self-test of the chaos test's rules, for tests/run.sh.
exec python3 -B tests/chaos/selftest.py
