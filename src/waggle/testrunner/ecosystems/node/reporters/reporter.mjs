// A node:test reporter that writes one line for each test. Another reporter produces the visible output.
export default async function* report(source) {
  const names = [];
  for await (const {type, data} of source) {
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
    const why = error ? String((error.cause && error.cause.message) || error.message).replace(/\s+/g, ' ').slice(0, 300) : '';
    yield JSON.stringify({test, result, file: data.file || '', why}) + '\n';
  }
}
