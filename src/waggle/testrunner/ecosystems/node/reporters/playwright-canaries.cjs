// Checks, when a Playwright worker exits, that assertions can still fail. Canary tests in the project's
// files would run its hooks, which open pages and can fail by chance, so none are added.
const {recordResult} = require('./report.cjs');

process.on('exit', () => {
  const library = Object.keys(require.cache).find(file => /[\\/]playwright[\\/]test\.js$/.test(file));
  if (!library || !process.env.TEST_WORKER_INDEX) return;
  const holds = expected => {
    try {
      require(library).expect(1).toBe(expected);
      return true;
    } catch (_) {
      return false;
    }
  };
  recordResult(process.env.EXAM_PASSES, holds(1) ? 'passed' : 'failed');
  recordResult(process.env.EXAM_FAILS, holds(2) ? 'xpassed' : 'xfailed');
});
