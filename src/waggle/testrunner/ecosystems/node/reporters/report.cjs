// Writes the per-test report. Each line is a single write, because other processes append to it too.
const fs = require('fs');

const toLines = error => String((error && error.message) || error || '').replace(/\x1b\[[\d;]*m/g, '').split('\n').map(row => row.trim()).filter(row => row);

// Return the first line that explains why a file failed to load.
exports.reason = error => toLines(error).find(row => !row.startsWith('●')) || '';

// Return a failed test's message without its stack trace.
exports.message = error => {
  const lines = toLines(error);
  const stackStart = lines.findIndex(row => row.startsWith('at '));
  return lines.slice(0, stackStart < 0 ? undefined : stackStart).join(' ').slice(0, 300);
};

exports.markStarted = () => fs.appendFileSync(process.env.EXAM_REPORT + '.begun', '');

exports.recordResult = (test, result, file, unloaded, error) => {
  const aliases = {pending: 'skipped', skip: 'skipped', todo: 'skipped', disabled: 'skipped', pass: 'passed', fail: 'failed'};
  const record = {test, result: aliases[result] || result, file: file || '', unloaded: exports.reason(unloaded), why: exports.message(error)};
  // Jest, Vitest and Mocha do not report expected failures. They report the failing canary test
  // as passed if it failed as intended.
  if (test.includes(process.env.EXAM_FAILS || '\0') && record.result === 'passed') record.result = 'xfailed';
  fs.appendFileSync(process.env.EXAM_REPORT, JSON.stringify(record) + '\n');
};
