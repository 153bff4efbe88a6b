// Writes the per-test report. Each line is a single write, because other processes append to it too.
const fs = require('fs');

const CAUSES_MAX = 3;

// Return an error's message and its causes. That of a refused connection is only "fetch failed", or empty.
function describe(error, depth = 0) {
  if (!error || typeof error !== 'object') return String(error || '');
  const cause = error.cause || (Array.isArray(error.errors) && error.errors[0]);
  return `${error.message || error.code || error.name || ''}\n${depth < CAUSES_MAX ? describe(cause, depth + 1) : ''}`;
}

const toLines = error => describe(error).replace(/\x1b\[[\d;]*m/g, '').split('\n').map(row => row.trim()).filter(row => row);

// Return the first line that explains why a file failed to load.
exports.reason = error => toLines(error).find(row => !row.startsWith('●')) || '';

// Return a failed test's message without its stack trace.
exports.message = error => toLines(error).filter(row => !row.startsWith('at ')).join(' ').slice(0, 300).replace(/[\ud800-\udbff]$/, '');

exports.markStarted = () => fs.appendFileSync(process.env.EXAM_REPORT + '.begun', '');

exports.recordResult = (test, result, file, unloaded, error) => {
  const aliases = {pending: 'skipped', skip: 'skipped', todo: 'skipped', disabled: 'skipped', pass: 'passed', fail: 'failed'};
  const record = {test, result: aliases[result] || result, file: file || '', unloaded: exports.reason(unloaded), why: exports.message(error)};
  // Jest, Vitest and Mocha do not report expected failures. They report the failing canary test
  // as passed if it failed as intended.
  if (test.includes(process.env.EXAM_FAILS || '\0') && record.result === 'passed') record.result = 'xfailed';
  fs.appendFileSync(process.env.EXAM_REPORT, JSON.stringify(record) + '\n');
};
