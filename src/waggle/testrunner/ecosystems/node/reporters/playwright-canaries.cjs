// Checks, when a Playwright worker exits, that assertions can still fail. Canary tests in the project's
// files would run its hooks, which open pages and can fail by chance, so none are added.
const {env, guard, recordResult} = require('./report.cjs');

process.on('exit', guard(() => {
  const hasLoaded = pattern => Object.keys(require.cache).find(file => pattern.test(file));
  const library = hasLoaded(/[\\/]playwright[\\/]test\.js$/);
  if (!library || !hasLoaded(/[\\/]playwright[\\/]lib[\\/]worker[\\/]/)) return;
  const holds = expected => {
    try {
      require(library).expect(1).toBe(expected);
      return true;
    } catch (_) {
      return false;
    }
  };
  recordResult(env.EXAM_PASSES, holds(1) ? 'passed' : 'failed');
  recordResult(env.EXAM_FAILS, holds(2) ? 'xpassed' : 'xfailed');
}));
