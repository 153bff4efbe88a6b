// A Playwright reporter that records one line for each test, and leaves out those that are not selected.
const {recordResult} = require('./report.cjs');
const selection = require('./selection.cjs');

// Return the file and the name of a test. Each project, such as a browser, runs the test again.
function identify(test) {
  const [, project, , ...titles] = test.titlePath();
  let suite = test.parent;
  while (suite.parent.location) suite = suite.parent; // a helper in another file may declare the test
  return [suite.location.file, titles.join(' > ') + (project ? ` [${project}]` : '')];
}

module.exports = class {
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

  onEnd() {
    for (const test of this.suite ? this.suite.allTests() : []) {
      const [file, name] = identify(test);
      const expected = test.expectedStatus === 'failed' ? 'xfailed' : 'passed';
      const result = {skipped: 'skipped', unexpected: 'failed'}[test.outcome()] || expected;
      recordResult(name, result, file, '', result === 'failed' && test.results[test.results.length - 1].error);
    }
  }
};
