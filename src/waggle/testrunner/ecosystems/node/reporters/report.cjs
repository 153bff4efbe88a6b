// Writes the per-test report, and the marks that show whether a run reached its end.
//
// This is loaded before the project's code. Tests replace the environment and the file functions, so
// everything that is needed later is captured here. Each line is a single write, because other
// processes append to the same files.
const {closeSync, openSync, writeSync} = require('fs');
const {spawnSync} = require('child_process');
const {stringify} = JSON;

const CAUSES_MAX = 3;
const ALIASES = {pending: 'skipped', skip: 'skipped', todo: 'skipped', disabled: 'skipped', pass: 'passed', fail: 'failed'};
const LONE_SURROGATE = /[\ud800-\udbff](?![\udc00-\udfff])|(?<![\ud800-\udbff])[\udc00-\udfff]/g;
const env = {...process.env};
let hasFailed = false;

exports.env = env;

// Return a function that calls `action` and never throws. An error would end up in the suite, whose
// own handlers may swallow it. After one, a result may be missing, so no end mark is written.
const guard = exports.guard = action => function (...args) {
  try {
    return action.apply(this, args);
  } catch (_) {
    hasFailed = true;
  }
};

function append(path, text) {
  try {
    const handle = openSync(path, 'a');
    writeSync(handle, text);
    closeSync(handle);
  } catch (error) {
    // Libraries such as mock-fs replace what is below the file functions, but not another process.
    if (spawnSync('/bin/sh', ['-c', 'cat >>"$0"', path], {input: text, env}).status !== 0) throw error;
  }
}

// Return an error's message and its causes. That of a refused connection is only "fetch failed", or empty.
function describe(error, depth = 0) {
  try {
    if (!error || typeof error !== 'object') return String(error || '');
    const cause = error.cause || (Array.isArray(error.errors) && error.errors[0]);
    return `${error.message || error.code || error.name || ''}\n${depth < CAUSES_MAX ? describe(cause, depth + 1) : ''}`;
  } catch (_) { // a test can throw anything
    return 'an error that cannot be printed';
  }
}

const toLines = error => describe(error).replace(/\x1b\[[\d;]*m/g, '').split('\n').map(row => row.trim()).filter(row => row);

// Return the first line that explains why a file failed to load.
const getReason = error => toLines(error).find(row => !row.startsWith('●')) || '';

// Return a failed test's message without its stack trace.
const getMessage = error => toLines(error).filter(row => !row.startsWith('at ')).join(' ').slice(0, 300);

// Half of a character would make the whole line unreadable.
const quote = text => stringify(text.replace(LONE_SURROGATE, '\ufffd'));

exports.isCanary = name => [env.EXAM_PASSES, env.EXAM_FAILS].includes(name);

exports.markStarted = guard(() => append(`${env.EXAM_REPORT}.begun`, ''));

// Mark that `runner` has begun a run. Return the function that marks its end, of which only the first
// call counts. That takes whether every test has run.
exports.markBegin = runner => {
  const mark = guard(kind => append(`${env.EXAM_REPORT}.marks`, `${kind} ${runner}\n`));
  let hasEnded = false;
  mark('begin');
  return (isComplete = true) => {
    if (!hasEnded && !hasFailed) mark(isComplete ? 'end' : 'stop');
    hasEnded = true;
  };
};

exports.recordResult = guard((test, state, file, unloaded, error) => {
  let result = ALIASES[state] || state;
  // Jest, Vitest and Mocha do not report expected failures. They report the failing canary test
  // as passed if it failed as intended.
  if (test.includes(env.EXAM_FAILS || '\0') && result === 'passed') result = 'xfailed';
  const fields = {test, result, file: file || '', unloaded: getReason(unloaded), why: getMessage(error)};
  const members = Object.keys(fields).map(name => `"${name}": ${quote(fields[name])}`);
  append(env.EXAM_REPORT, `{${members.join(', ')}}\n`);
});
