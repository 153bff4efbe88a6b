// A node:test reporter that writes one line for each test. Another reporter produces the visible output.
import path from 'node:path';
import nodeTest from './node-test.cjs';
import reporting from './report.cjs';
import selection from './selection.cjs';

export default async function* report(source) {
  const names = [];
  const printedErrors = new Map();
  for await (const {type, data} of source) {
    if (type === 'test:stderr' && /^\w*Error\b/m.test(data.message)) printedErrors.set(path.resolve(data.file || ''), data.message.slice(data.message.search(/^\w*Error\b/m)));
    if (type === 'test:start') names.splice(data.nesting, Infinity, data.name);
    if ((type !== 'test:pass' && type !== 'test:fail') || (data.details && data.details.type === 'suite')) continue;
    const passed = type === 'test:pass';
    const result = data.skip !== undefined ? 'skipped'
      : data.todo !== undefined ? (passed ? 'xpassed' : 'xfailed')
      : passed ? 'passed' : 'failed';
    // Node reports a file that crashes or has no tests as a test named after the file.
    const isFile = !data.nesting && data.file && data.file.endsWith(data.name);
    const test = isFile ? '' : [...names.slice(0, data.nesting), data.name].join(' > ');
    const error = result === 'failed' && data.details && data.details.error;
    if (isFile && passed && !selection.isSelected(data.file, '')) continue;
    // A plain script that fails is itself a test.
    const printed = isFile && error ? printedErrors.get(data.file) : '';
    const unloaded = printed && nodeTest.isTest(data.file) ? reporting.reason(printed) : '';
    const why = reporting.message(printed || (error && (error.cause || error)));
    yield JSON.stringify({test, result, file: data.file || '', unloaded, why}) + '\n';
  }
}
