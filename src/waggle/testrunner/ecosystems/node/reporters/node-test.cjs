// Support for Node's built-in runner: `node --test`, or a test file that is run directly.
const {existsSync, readFileSync} = require('fs');
const path = require('path');
const {spawnSync} = require('child_process');
const {pathToFileURL} = require('url');
const {env, guard, markBegin} = require('./report.cjs');

const REPORTER_OPTION = `--test-reporter=${path.join(__dirname, 'reporter.mjs')}`;

// Node loads `--import` modules in order, after any loader, so this one signals that it turns to the test file.
const IMPORTS_LOADED = 'waggle-imports-loaded';
const LAST_IMPORT = `--import=data:text/javascript,process.emit('${IMPORTS_LOADED}')`;

// Whether this process runs the test files, as opposed to being one.
exports.isParent = process.execArgv.includes('--test');

// Return whether the script imports node:test.
exports.isTest = main => {
  try {
    return /['"]node:test['"]/.test(readFileSync(main, 'utf8'));
  } catch (_) { // a directory, or a path without its extension
    return false;
  }
};

// Return whether Node loads modules asynchronously before the main script. Only then may LAST_IMPORT be
// added, because it sends that script through the ES module loader, which ignores `--require` hooks.
function hasAsyncPreloads() {
  const options = [env.NODE_OPTIONS || '', ...process.execArgv].join(' ');
  return /--(import|(experimental[-_])?loader)[= ]/.test(options);
}

// Reporters are command-line options, which Node has already parsed, so restart with ours added.
exports.startWithReporter = () => {
  const [major, minor] = process.versions.node.split('.').map(Number);
  if (major < 18 || (major === 18 && minor < 15) || (major === 19 && minor < 6)) return;
  const options = process.execArgv, extra = [];
  const count = name => options.filter(option => option === name || option.startsWith(name + '=')).length;
  if (!count('--test-reporter')) extra.push(`--test-reporter=${process.stdout.isTTY || major > 22 ? 'spec' : 'tap'}`);
  if (!count('--test-reporter-destination')) extra.push('--test-reporter-destination=stdout');
  // Our reporter prints nothing, but --test-force-exit waits for it only if it has its own destination.
  // A file would be opened too late for a process whose tests replace the file functions.
  const destination = exports.isParent ? `${env.EXAM_REPORT}.node-${process.pid}` : 'stderr';
  extra.push(REPORTER_OPTION, `--test-reporter-destination=${destination}`);
  if (hasAsyncPreloads() && process.allowedNodeEnvironmentFlags.has('--import')) extra.push(LAST_IMPORT);
  if (count('--test-name-pattern') && env.EXAM_PASSES) extra.push(`--test-name-pattern=${env.EXAM_PASSES}|${env.EXAM_FAILS}`);
  const child = spawnSync(process.execPath, [...options, ...extra, ...process.argv.slice(1)],
    {stdio: 'inherit', env: {...env, EXAM_NODE: 'test'}});
  if (child.signal) process.kill(process.pid, child.signal);
  process.exit(child.status === null ? 1 : child.status);
};

// Marks the end of `node --test`. The process of a single test file marks its own.
exports.markParentEnd = () => {};

exports.instrumentParent = () => {
  if (process.execArgv.includes(REPORTER_OPTION)) exports.markParentEnd = markBegin('node --test');
  if (/test-isolation[= ]none/.test(process.execArgv.join(' '))) process.env.EXAM_INSIDE = '1'; // it runs the tests itself
};

const dropSuffix = file => file.replace(/\.[cm]?[jt]sx?$/, '');

// Return whether `file` imports one of `targets`, directly or through relative imports. All of them
// are absolute paths without a suffix. An alias cannot be resolved, so its last part has to do.
function importsAny(file, targets, seen = new Set()) {
  if (seen.has(file)) return false;
  seen.add(file);
  const suffixes = ['.js', '.mjs', '.cjs', '.ts', '.mts', '.cts', '.jsx', '.tsx', '/index.js', '/index.ts'];
  const source = suffixes.map(suffix => file + suffix).find(existsSync);
  const imports = source && readFileSync(source, 'utf8').match(/\b(?:from|import|require)[\s(]*['"][^'"\n]+/g);
  return (imports || []).some(text => {
    const name = dropSuffix(text.split(/['"]/)[1]);
    if (!name.startsWith('.')) return targets.some(target => path.basename(target) === path.basename(name));
    const imported = path.resolve(path.dirname(source), name);
    return targets.includes(imported) || targets.includes(`${imported}/index`) || importsAny(imported, targets, seen);
  });
}

// End a test file's process if none of its tests is selected. A test is named after the file that
// declares it, which may be a helper that this file imports.
exports.exitUnlessSelected = main => {
  const {isActive, files, filePattern} = require('./selection.cjs');
  if (!isActive || new RegExp(filePattern).test(main)) return;
  const targets = files.map(file => dropSuffix(path.resolve(env.EXAM_ROOT, file)));
  if (!importsAny(dropSuffix(main), targets)) process.exit(0);
};

function addCanaries() {
  const test = require('node:test'), assert = require('assert');
  test(env.EXAM_PASSES, () => {});
  test(env.EXAM_FAILS, {todo: true}, () => { // a failing "todo" does not fail the run
    try {
      assert.strictEqual(1, 2);
    } catch (_) {
      // Most reporters print this, and an assertion's values would pass for those of a real failure.
      throw "waggle's canary test is meant to fail; ignore it";
    }
  });
}

// Call `onLoaded` once Node has loaded the script `main`, or `onFailed` if that threw.
function watchLoading(main, onLoaded, onFailed) {
  const isPreloaded = hasAsyncPreloads();
  // Importing the script is the only way to wait for it. That must join an import that Node has begun:
  // an earlier one would run the script without the project's preloads, and Node would not run it again.
  const joinLoading = () => setImmediate(guard(() => {
    if (isPreloaded || !process.mainModule) import(pathToFileURL(require.resolve(main))).then(onLoaded, onFailed);
    else if (process.mainModule.loaded) onLoaded();
    else onFailed();
  }));
  const hasNoScript = !main || process.execArgv.some(option => /^(-e|-p|-pe|--eval|--print)(=|$)/.test(option));
  if (hasNoScript) return;
  // If another program has started the file without LAST_IMPORT, there is no safe moment to join.
  if (isPreloaded) process.once(IMPORTS_LOADED, joinLoading);
  else joinLoading();
}

// Add the canary tests to the test file `main`, and mark its end. Node itself counts a file as passed
// if it exits with 0, however many of its tests have run.
exports.instrumentFile = main => {
  const markEnd = markBegin(`node:test in ${main}`);
  const importsRunner = exports.isTest(main);
  const usesRunner = () => importsRunner || process.moduleLoadList.includes('NativeModule test');
  let isPlainScript;
  // Wait for the file to load, so that any code that forces a pass affects the canary tests.
  const afterLoading = guard(() => {
    isPlainScript = !usesRunner();
    if (env.EXAM_PASSES) addCanaries();
    if (!isPlainScript) require('node:test').after(() => markEnd());
  });
  // A file that fails to load gets no canary tests, because declaring a test makes Node catch the error.
  // The project's own handler may swallow it too, and the rest of the file's tests would be lost.
  watchLoading(main, afterLoading, () => { process.exitCode = process.exitCode || 1; });
  process.once('beforeExit', () => markEnd()); // Node fails the tests that are still waiting
  process.on('uncaughtExceptionMonitor', () => {
    // Node listens once a test is declared. Until then, it reports the error as the file's failure.
    if (!process.listenerCount('uncaughtException')) markEnd();
  });
  process.once('exit', guard(() => {
    if (isPlainScript === undefined) isPlainScript = !usesRunner();
    const isForcedExit = /at process\.exit .*\n.*node:internal\/test_runner/.test(new Error().stack);
    // A script's exit status is its result, and --test-force-exit waits for every test.
    if (isPlainScript || isForcedExit) markEnd();
  }));
};
