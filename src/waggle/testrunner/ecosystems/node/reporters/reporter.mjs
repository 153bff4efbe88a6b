// A node:test reporter that records one line for each test. Another reporter produces the visible output.
import {resolve} from 'node:path';
import nodeTest from './node-test.cjs';
import reporting from './report.cjs';
import selection from './selection.cjs';

const startDirectory = process.cwd();
const names = [];
const printedErrors = new Map();

const recordEvent = reporting.guard(({type, data}) => {
  if (type === 'test:stderr' && /^\w*Error\b/m.test(data.message)) printedErrors.set(resolve(startDirectory, data.file || ''), data.message.slice(data.message.search(/^\w*Error\b/m)));
  // With --test-force-exit, Node 20 does not wait for the events that follow the last plan.
  if (type === 'test:plan' && !data.nesting && !data.file) nodeTest.markParentEnd();
  if (type === 'test:start') names.splice(data.nesting, Infinity, data.name);
  if ((type !== 'test:pass' && type !== 'test:fail') || (data.details && data.details.type === 'suite')) return;
  const passed = type === 'test:pass';
  const result = data.skip !== undefined ? 'skipped'
    : data.todo !== undefined ? (passed ? 'xpassed' : 'xfailed')
    : passed ? 'passed' : 'failed';
  // Node reports a file that crashes or has no tests as a test named after the file.
  const isFile = !data.nesting && data.file && data.file.endsWith(data.name);
  const test = isFile ? '' : [...names.slice(0, data.nesting), data.name].join(' > ');
  const error = result === 'failed' && data.details && data.details.error;
  if (isFile && passed && !selection.isSelected(data.file, '')) return;
  // A plain script that fails is itself a test.
  const printed = isFile && error ? printedErrors.get(data.file) : '';
  const unloaded = printed && nodeTest.isTest(data.file) ? printed : '';
  const skipReason = typeof data.skip === 'string' && data.skip;
  reporting.recordResult(test, result, data.file, unloaded, skipReason || printed || (error && (error.cause || error)));
});

export default async function* report(source) {
  for await (const event of source) recordEvent(event);
  nodeTest.markParentEnd();
}
