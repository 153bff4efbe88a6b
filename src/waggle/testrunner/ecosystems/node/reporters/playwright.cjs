// A Playwright reporter that records one line for each test, and leaves out those that are not selected.
const {guard, markBegin, recordResult} = require('./report.cjs');
const selection = require('./selection.cjs');

// Return the file and the name of a test. Each project, such as a browser, runs the test again.
function identify(test) {
  const [, project, , ...titles] = test.titlePath();
  let suite = test.parent;
  while (suite.parent.location) suite = suite.parent; // a helper in another file may declare the test
  return [suite.location.file, titles.join(' > ') + (project ? ` [${project}]` : '')];
}

const recordTest = guard(test => {
  const [file, name] = identify(test);
  const expected = test.expectedStatus === 'failed' ? 'xfailed' : 'passed';
  const result = {skipped: 'skipped', unexpected: 'failed'}[test.outcome()] || expected;
  recordResult(name, result, file, '', result === 'failed' && test.results[test.results.length - 1].error);
});

// Return whether Playwright gave up before it got to the end of `test`.
const wasCutOff = test => test.expectedStatus !== 'skipped' && test.results.every(result => result.status === 'interrupted');

module.exports = class {
  constructor() { this.markEnd = markBegin('Playwright'); }

  printsToStdio() { return false; }

  preprocess({suite, testRun}) { // older versions do not call this, and run every test
    if (!selection.isActive) return;
    testRun.skipSharding(); // the remaining tests would move to other shards
    for (const test of suite.allTests().filter(test => !selection.isSelected(...identify(test)))) {
      try {
        testRun.exclude(test);
      } catch (_) {} // it prepares other tests
    }
  }

  onBegin(_config, suite) { this.suite = suite; }

  onError(error) {
    const file = /\/[^\s():]+\.(?:spec|test)\.[cm]?[jt]sx?\b/.exec(`${error.stack} ${error.location && error.location.file}`);
    if (file) recordResult('', 'failed', file[0].replace(/^\/+/, '/'), error.message);
  }

  onEnd({status}) {
    const tests = this.suite ? this.suite.allTests() : [];
    tests.forEach(recordTest);
    const isOnlyListing = status === 'passed'; // then no test has a result either
    this.markEnd(isOnlyListing || !tests.some(wasCutOff));
  }
};
