// Patches Jest's loaded configuration to add waggle's reporter and the canary setup file, and to select tests.
const Module = require('module');
const path = require('path');
const {env} = require('./report.cjs');
const selection = require('./selection.cjs');
const load = Module._load;

function addReporterAndCanaries({globalConfig, configs, ...rest}) {
  const canaries = env.EXAM_PASSES ? [path.join(__dirname, 'jest-canaries.cjs')] : [];
  const pattern = globalConfig.testNamePattern;
  const unselectedFiles = selection.isActive ? [`^(?!${selection.filePattern})`] : [];
  const reporters = globalConfig.reporters || [['default', {}]];
  return {
    ...rest,
    globalConfig: Object.freeze({
      ...globalConfig,
      reporters: [...reporters, [path.join(__dirname, 'jest-reporter.cjs'), {}]],
      testNamePattern: pattern || selection.isActive ? selection.buildNamePattern(pattern) : pattern,
      ...(selection.isActive && {passWithNoTests: true, collectCoverage: false, shard: undefined}),
    }),
    configs: configs.map(config => Object.freeze({
      ...config,
      setupFilesAfterEnv: [...(config.setupFilesAfterEnv || []), ...canaries],
      testPathIgnorePatterns: [...(config.testPathIgnorePatterns || []), ...unselectedFiles],
    })),
  };
}

Module._load = function (request, ...rest) {
  const loaded = load.call(this, request, ...rest);
  if (request !== 'jest-config' || !loaded.readConfigs) return loaded;
  return {...loaded, readConfigs: async (...args) => addReporterAndCanaries(await loaded.readConfigs(...args))};
};
