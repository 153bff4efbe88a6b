// Patches Mocha's runner, which is already loaded, to record each test and add the canary tests.
const assert = require('assert');
const {recordResult} = require('./report.cjs');
const selection = require('./selection.cjs');
const findMochaModule = name => {
  const modulePath = Object.keys(require.cache).find(file => new RegExp(`mocha[\\\\/]lib[\\\\/]${name}\\.js$`).test(file));
  return modulePath && require(modulePath);
};
const Runner = findMochaModule('runner'), Test = findMochaModule('test');
const titles = node => node ? titles(node.parent).concat(node.title || []) : []; // Mocha 3 has no titlePath()
const fullName = node => titles(node).join(' > ');

function removeUnselectedTests(suite) {
  suite.tests = suite.tests.filter(test => selection.isSelected(test.file, fullName(test)));
  suite.suites.forEach(removeUnselectedTests);
}

function addCanaries(runner) {
  const {EXAM_PASSES: passes, EXAM_FAILS: fails} = process.env;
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

if (Runner && Test) {
  const run = Runner.prototype.run;
  Runner.prototype.run = function (...args) {
    const recordAs = result => test => recordResult(fullName(test), result, test.file);
    this.on('pass', recordAs('passed'));
    this.on('pending', recordAs('skipped'));
    this.on('fail', (test, error) => {
      // If a hook fails, the suite's tests do not run, so record the suite itself.
      if (test.type === 'hook') recordResult(fullName(test.parent), 'failed', test.file, '', error);
      else recordResult(fullName(test), 'failed', test.file, '', error);
    });
    if (selection.isActive) removeUnselectedTests(this.suite);
    if (process.env.EXAM_PASSES) addCanaries(this);
    return run.apply(this, args);
  };
}
