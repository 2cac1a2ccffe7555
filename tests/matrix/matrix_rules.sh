#!/usr/bin/env bash
# The self-test of the matrix, for tests/run.sh.
PYTHONPATH=tests/chaos exec python3 -B tests/matrix/test_matrix.py
