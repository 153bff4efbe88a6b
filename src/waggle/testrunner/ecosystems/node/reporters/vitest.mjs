// A Vitest reporter that records one line for each test. It also selects tests and adds the canary
// tests, because it is initialized before any test file or any project's setup files are read.
import path from 'node:path';
import {fileURLToPath} from 'node:url';
import report from './report.cjs';
import selection from './selection.cjs';

const canaries = path.join(path.dirname(fileURLToPath(import.meta.url)), 'vitest-canaries.mjs');
const getFirstError = task => task.result && (task.result.errors || [])[0];

// Return whether `task` or one of its tests has no outcome, because its worker died or was cancelled.
function isUnfinished(task) {
  if (getFirstError(task) || task.mode === 'skip' || task.mode === 'todo') return false;
  const state = task.result && task.result.state;
  return !['pass', 'fail', 'skip'].includes(state) || (task.tasks || []).some(isUnfinished);
}

function recordTask(task, ancestors, file) {
  const name = [...ancestors, task.name];
  if (task.type === 'suite') {
    // If a hook fails, the suite's tests are skipped, so record the suite itself.
    if (getFirstError(task)) report.recordResult(name.join(' > '), 'failed', file, '', getFirstError(task));
    for (const child of task.tasks) recordTask(child, name, file);
  } else if (!isUnfinished(task) || !task.result) {
    report.recordResult(name.join(' > '), task.result ? task.result.state : 'skipped', file, '', getFirstError(task));
  }
}

const recordFile = report.guard((file, unhandled) => {
  const error = getFirstError(file) || unhandled.find(item => item && item.VITEST_TEST_PATH === file.filepath);
  if (!file.tasks.length && file.result && file.result.state === 'fail') report.recordResult('', 'failed', file.filepath, error || 'an error');
  else if (error) report.recordResult('', 'failed', file.filepath, '', error);
  for (const task of file.tasks) recordTask(task, [], file.filepath);
});

// Vitest fails a file without tests, but the canary tests hide that.
const failIfEmpty = report.guard(file => {
  if (getFirstError(file) || !file.tasks.length || !file.tasks.every(task => report.isCanary(task.name))) return;
  console.error(`No test suite found in file ${file.filepath}`);
  report.recordResult('', 'failed', file.filepath, 'No test suite found in file');
  process.exitCode = 1;
});

function countFailures(tasks) {
  const count = task => task.tasks ? countFailures(task.tasks) : Number(Boolean(task.result) && task.result.state === 'fail');
  return tasks.reduce((sum, task) => sum + count(task), 0);
}

// Vite refuses to load a file outside the workspace unless it is listed.
function allowCanaries(server) {
  if (server) server.config.server.fs.allow.push(path.dirname(canaries));
}

function selectFiles(config) {
  const pattern = new RegExp(selection.filePattern);
  config.passWithNoTests = true;
  if (config.coverage) config.coverage.enabled = false; // a few tests cannot reach its thresholds
  config.sequence.sequencer = class extends config.sequence.sequencer {
    async sort(files) {
      return (await super.sort(files)).filter(file => pattern.test(file.moduleId || file[1]));
    }
  };
}

export default class {
  onInit(vitest) {
    this.config = vitest.config;
    this.allowsEmptyFiles = vitest.config.passWithNoTests; // before a selection changes it
    const projects = vitest.projects || [vitest];
    for (const project of report.env.EXAM_PASSES ? projects : []) {
      project.config.setupFiles = [...project.config.setupFiles, canaries];
      allowCanaries(project.vite || project.server);
    }
    if (selection.isActive) selectFiles(vitest.config);
    for (const config of new Set([vitest.config, vitest.configOverride, ...projects.map(project => project.config)])) {
      const pattern = config && config.testNamePattern;
      if (pattern || (config && selection.isActive)) config.testNamePattern = new RegExp(selection.buildNamePattern(pattern && pattern.source), pattern && pattern.flags);
    }
  }

  onBrowserInit(project) {
    allowCanaries(project.browser && project.browser.vite);
  }

  onPathsCollected() { // until version 3
    this.markEnd = this.markEnd || report.markBegin('Vitest');
  }

  onTestRunStart() {
    this.onPathsCollected();
  }

  onTestRunEnd(modules, errors) { // since version 3
    this.onFinished(modules.map(testModule => testModule.task), errors);
    this.onFinished = () => {};
  }

  onFinished(files = [], errors = []) {
    const unhandled = this.config.dangerouslyIgnoreUnhandledErrors ? [] : errors;
    files.forEach(file => recordFile(file, unhandled));
    if (!this.allowsEmptyFiles) files.forEach(failIfEmpty);
    if (this.markEnd) this.markEnd(!this.hasBailedOut(files) && !files.some(isUnfinished));
  }

  // The tests that Vitest cancels then look as if they had been skipped on purpose.
  hasBailedOut(files) {
    return Boolean(this.config.bail) && countFailures(files) >= this.config.bail;
  }
}
