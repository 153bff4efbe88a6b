// Preloaded into every Node process of a test run (NODE_OPTIONS=--require). If the process is a test
// runner, this adds the reporter and the canary tests. It must work in any project's Node from 12 on.
const path = require('path');
const env = process.env;
const main = process.argv[1] || '';
const {markStarted} = require('./report.cjs');
const siblingPath = name => path.join(__dirname, name);

function isRunner(name) {
  return new RegExp(`[\\\\/](\\.bin[\\\\/]_?${name}|${name}(-cli)?[\\\\/](bin[\\\\/])?_?${name})(\\.[cm]?js)?$`).test(main);
}

function start() {
  const nodeTest = require('./node-test.cjs');
  if (env.EXAM_NODE === 'test' || env.NODE_TEST_CONTEXT) {
    // Processes that the tests start are not part of the test run.
    if (nodeTest.isParent) {
      nodeTest.instrumentParent();
    } else {
      env.EXAM_INSIDE = '1';
      nodeTest.exitUnlessSelected(main);
      nodeTest.instrumentFile(main);
    }
  } else if (nodeTest.isParent || nodeTest.isTest(main)) {
    nodeTest.startWithReporter();
  } else if (isRunner('jest')) {
    markStarted();
    env.EXAM_INSIDE = '1';
    require('./jest.cjs');
  } else if (isRunner('vitest')) {
    markStarted();
    env.EXAM_INSIDE = '1';
    // Vite refuses to load a file outside the workspace, but leaves a data URL to Node.
    const reporter = require('url').pathToFileURL(siblingPath('vitest.mjs'));
    process.argv.push('--reporter=default', `--reporter=data:text/javascript,${encodeURIComponent(`export {default} from "${reporter}"`)}`);
  } else if (/[\\/](\.bin[\\/]playwright|(playwright|@playwright[\\/]test)[\\/]cli\.js)$/.test(main) && process.argv[2] === 'test') {
    markStarted();
    env.EXAM_INSIDE = 'playwright';
    env.PW_TEST_REPORTER = siblingPath('playwright.cjs');
    if (env.EXAM_ONLY) process.argv.splice(3, 0, '--pass-with-no-tests');
  } else if (isRunner('mocha')) {
    markStarted();
    env.EXAM_INSIDE = '1';
    process.argv.push('--require', siblingPath('mocha.cjs'));
  }
}

if (env.EXAM_REPORT && !env.EXAM_INSIDE && !env.PYTEST_CURRENT_TEST && require('worker_threads').isMainThread) start();
else if (env.EXAM_INSIDE === 'playwright' && env.EXAM_PASSES) require('./playwright-canaries.cjs');
