// Patches Mocha's runner, which is already loaded, to record each test and add the canary tests.
const assert = require('assert');
const {env, guard, markBegin, recordResult} = require('./report.cjs');
const selection = require('./selection.cjs');
const library = Object.keys(require.cache).find(file => /[\\/]lib[\\/]mocha\.c?js$/.test(file));
const {Runner, Test} = library ? require(library) : {};
const titles = node => node ? titles(node.parent).concat(node.title || []) : []; // Mocha 3 has no titlePath()
const fullName = node => titles(node).join(' > ');
let isRunning = false;

function removeUnselectedTests(suite) {
  suite.tests = suite.tests.filter(test => selection.isSelected(test.file, fullName(test)));
  suite.suites.forEach(removeUnselectedTests);
}

function addCanaries(runner) {
  const {EXAM_PASSES: passes, EXAM_FAILS: fails} = env;
  const inner = new Test('inner', () => { assert.strictEqual(1, 2); });
  runner.suite.addTest(new Test(passes, () => {}));
  // Mocha has no expected failures, so this test runs a failing one and passes if that fails.
  runner.suite.addTest(new Test(fails, function (done) {
    inner.parent = runner.suite;
    inner.ctx = this;
    inner.run(error => done(error ? undefined : new Error('a failing test passed')));
  }));
  const selected = runner._grep && runner._grep.source;
  if (selected && selected !== '.*' && !runner._invert) runner.grep(new RegExp(`(${selected})|${passes}|${fails}`), false);
}

function recordTests(runner) {
  const recordAs = result => guard(test => recordResult(fullName(test), result, test.file));
  runner.on('pass', recordAs('passed'));
  runner.on('pending', recordAs('skipped'));
  runner.on('fail', guard((test, error) => {
    // If a hook fails, the suite's tests do not run, so record the suite itself.
    if (test.type === 'hook') recordResult(fullName(test.parent), 'failed', test.file, '', error);
    else recordResult(fullName(test), 'failed', test.file, '', error);
  }));
}

// Mark the end of the run once every test has an outcome, or the failure of a hook stands for it.
function watchForEnd(runner) {
  const markEnd = markBegin('Mocha');
  const waiting = new Set();
  let hasStarted = false;
  let isInTest = false;
  const matchesGrep = test => (test.fullTitle().search(runner._grep) >= 0) !== Boolean(runner._invert);
  const isSkipped = node => Boolean(node) && (node.pending || isSkipped(node.parent));
  const isComplete = guard(() => hasStarted && !isInTest && [...waiting].every(isSkipped));
  runner.on('start', guard(() => { // `.only` has been applied by now
    runner.suite.eachTest(test => matchesGrep(test) && waiting.add(test));
    hasStarted = true;
  }));
  runner.on('test', test => { // a retry is a copy, so a test is recognized by its start
    waiting.delete(test);
    isInTest = true;
  });
  for (const event of ['pass', 'pending', 'fail']) runner.on(event, () => { isInTest = false; });
  runner.on('fail', guard(hook => hook.type === 'hook' && hook.parent.eachTest(test => waiting.delete(test))));
  runner.on('end', () => {
    isRunning = false;
    markEnd(Boolean(isComplete()));
  });
  // Many suites end with `after(() => process.exit())`, which leaves no test out.
  process.once('exit', () => isComplete() && markEnd());
}

const instrumentRunner = guard(runner => {
  isRunning = true;
  recordTests(runner);
  watchForEnd(runner);
  if (selection.isActive) removeUnselectedTests(runner.suite);
  if (env.EXAM_PASSES) addCanaries(runner);
});

if (Runner && Test) {
  const {emit, run} = Runner.prototype;
  // Loading a test file can already end the process. With --parallel, `run` is only called in workers.
  const markLoaded = markBegin('Mocha');
  Runner.prototype.emit = function (event, ...args) {
    if (event === 'start') markLoaded();
    return emit.call(this, event, ...args);
  };
  Runner.prototype.run = function (...args) {
    if (!isRunning) instrumentRunner(this); // a runner that a test starts is not part of the run
    return run.apply(this, args);
  };
}
