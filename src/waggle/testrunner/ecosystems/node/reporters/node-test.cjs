// Support for Node's built-in runner: `node --test`, or a test file that is run directly.
const fs = require('fs');
const path = require('path');
const {spawnSync} = require('child_process');
const env = process.env;

// Return whether the script imports node:test.
exports.isTest = main => {
  try {
    return /['"]node:test['"]/.test(fs.readFileSync(main, 'utf8'));
  } catch (_) { // a directory, or a path without its extension
    return false;
  }
};

// Reporters are command-line options, which Node has already parsed, so restart with ours added.
exports.startWithReporter = () => {
  const [major, minor] = process.versions.node.split('.').map(Number);
  if (major < 18 || (major === 18 && minor < 15) || (major === 19 && minor < 6)) return;
  const options = process.execArgv, extra = [];
  const count = name => options.filter(option => option === name || option.startsWith(name + '=')).length;
  if (!count('--test-reporter')) extra.push(`--test-reporter=${process.stdout.isTTY || major > 22 ? 'spec' : 'tap'}`);
  if (!count('--test-reporter-destination')) extra.push('--test-reporter-destination=stdout');
  extra.push(`--test-reporter=${path.join(__dirname, 'reporter.mjs')}`, `--test-reporter-destination=${env.EXAM_REPORT}.node-${process.pid}`);
  if (count('--test-name-pattern') && env.EXAM_PASSES) extra.push(`--test-name-pattern=${env.EXAM_PASSES}|${env.EXAM_FAILS}`);
  const child = spawnSync(process.execPath, [...options, ...extra, ...process.argv.slice(1)],
    {stdio: 'inherit', env: {...env, EXAM_NODE: 'test'}});
  if (child.signal) process.kill(process.pid, child.signal);
  process.exit(child.status === null ? 1 : child.status);
};

// End a test file's process if none of its tests is selected. A test is named after the file that
// declares it, so every file runs if a selected test comes from a helper.
exports.exitUnlessSelected = main => {
  const {isActive, files, filePattern} = require('./selection.cjs');
  const hasHelper = files.some(file => /\.[cm]?[jt]s$/.test(file) && !/(test|spec)[^/]*$/.test(file));
  if (isActive && !hasHelper && !new RegExp(filePattern).test(main)) process.exit(0);
};

// Add the canary tests after the file has loaded, so that any code that forces a pass affects them.
exports.addCanaries = () => {
  if (!env.EXAM_PASSES) return;
  const add = () => {
    const test = require('node:test'), assert = require('assert');
    test(env.EXAM_PASSES, () => {});
    test(env.EXAM_FAILS, {todo: true}, () => { assert.strictEqual(1, 2); }); // a failing "todo" does not fail the run
  };
  setImmediate(() => {
    if (process.mainModule) add();
    else import(require('url').pathToFileURL(process.argv[1])).then(add, add);
  });
};
