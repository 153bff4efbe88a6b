// Patches Jest's loaded configuration to add waggle's reporter and the canary setup file.
const Module = require('module');
const path = require('path');
const load = Module._load;

function addReporterAndCanaries({globalConfig, configs, ...rest}) {
  const canaries = process.env.EXAM_PASSES ? [path.join(__dirname, 'jest-canaries.cjs')] : [];
  const names = `${process.env.EXAM_PASSES}|${process.env.EXAM_FAILS}`;
  const selected = globalConfig.testNamePattern;
  const reporters = globalConfig.reporters || [['default', {}]];
  return {
    ...rest,
    globalConfig: Object.freeze({
      ...globalConfig,
      reporters: [...reporters, [path.join(__dirname, 'jest-reporter.cjs'), {}]],
      testNamePattern: selected && canaries.length ? `(${selected})|${names}` : selected,
    }),
    configs: configs.map(config => Object.freeze({...config, setupFilesAfterEnv: [...(config.setupFilesAfterEnv || []), ...canaries]})),
  };
}

Module._load = function (request, ...rest) {
  const loaded = load.call(this, request, ...rest);
  if (request !== 'jest-config' || !loaded.readConfigs) return loaded;
  return {...loaded, readConfigs: async (...args) => addReporterAndCanaries(await loaded.readConfigs(...args))};
};
