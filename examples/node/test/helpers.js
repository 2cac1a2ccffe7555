// helpers.js - what several test files use.
import assert from 'node:assert/strict';
import { setTimeout } from 'node:timers/promises';

/** Waits up to 30 seconds for a condition. */
export async function until(condition) {
  const end = performance.now() + 30_000;
  while (!(await condition())) {
    assert.ok(performance.now() < end, `timed out: ${condition}`);
    await setTimeout(2);
  }
}

/** A logger that keeps its lines. */
export function recorder() {
  const lines = [];
  return { lines, error: (line) => lines.push(line), warn: (line) => lines.push(line) };
}
