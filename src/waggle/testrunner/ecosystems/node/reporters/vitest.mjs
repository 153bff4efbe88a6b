// A Vitest reporter that records one line for each test. It also adds the canary tests, because it
// is initialized before any test file or any project's setup files are read.
import path from 'node:path';
import {fileURLToPath} from 'node:url';
import report from './report.cjs';

const canaries = path.join(path.dirname(fileURLToPath(import.meta.url)), 'vitest-canaries.mjs');
const names = `${process.env.EXAM_PASSES}|${process.env.EXAM_FAILS}`;

function recordTask(task, ancestors, file) {
  const name = [...ancestors, task.name];
  if (task.type === 'suite') {
    for (const child of task.tasks) recordTask(child, name, file);
  } else {
    report.recordResult(name.join(' > '), task.result ? task.result.state : 'skipped', file, '', task.result && (task.result.errors || [])[0]);
  }
}

export default class {
  onInit(vitest) {
    if (!process.env.EXAM_PASSES) return;
    const projects = (vitest.projects || [vitest]).map(project => project.config);
    for (const config of projects) config.setupFiles = [...config.setupFiles, canaries];
    for (const config of new Set([vitest.config, vitest.configOverride, ...projects])) {
      if (config && config.testNamePattern) config.testNamePattern = new RegExp(`(${config.testNamePattern.source})|${names}`);
    }
  }

  onTestRunEnd(modules) { // since version 3
    this.onFinished(modules.map(testModule => testModule.task));
    this.onFinished = () => {};
  }

  onFinished(files) {
    for (const file of files) {
      if (!file.tasks.length && file.result && file.result.state === 'fail') report.recordResult('', 'failed', file.filepath, (file.result.errors || [])[0] || 'an error');
      for (const task of file.tasks) recordTask(task, [], file.filepath);
    }
  }
}
