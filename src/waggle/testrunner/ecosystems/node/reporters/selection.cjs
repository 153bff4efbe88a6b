// Decides which tests run if only some are selected. The file EXAM_ONLY holds prefixes of their names.
const fs = require('fs');
const {env} = require('./report.cjs');
const prefixes = env.EXAM_ONLY ? fs.readFileSync(env.EXAM_ONLY, 'utf8').split('\n').slice(0, -1) : [''];
const prefixSet = new Set(prefixes);
const escape = text => text.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');
const joinAlternatives = patterns => [...new Set(patterns)].join('|');

exports.isActive = Boolean(env.EXAM_ONLY);

// Return whether the test called `title` in `file` is selected.
exports.isSelected = (file, title) => {
  const text = `${file}::${title}::`.split(`${env.EXAM_ROOT}/`).join('');
  for (let end = 0; end <= text.length; end++) if (prefixSet.has(text.slice(0, end))) return true;
  return false;
};

// The files that selected names mention, relative to the checkout.
exports.files = prefixes.filter(prefix => prefix.includes('::')).map(prefix => prefix.split('::')[0]);

// A regular expression for the absolute paths of the files that may contain a selected test.
exports.filePattern = `^${escape(env.EXAM_ROOT || '')}/(?:${joinAlternatives(prefixes.map(prefix => escape(prefix).replace(/::.*/s, '$')))})`;

// Return a pattern for the names of the tests to run: those that are selected and match the command's
// own `pattern`, and the canary tests. Runners join titles in different ways, so only the last is used.
exports.buildNamePattern = pattern => {
  const titles = exports.files.length ? prefixes.filter(prefix => prefix.includes('::')) : [''];
  const selected = titles.map(prefix => escape(prefix.slice(prefix.indexOf('::') + 2))
    .replace(/ >? ?$/, ' ').split(' > ').pop().replace(/::$/, '$'));
  const canaries = env.EXAM_PASSES ? `|${env.EXAM_PASSES}|${env.EXAM_FAILS}` : '';
  return `^(?=[^]*?(?:${pattern || ''}))[^]*?(?:${joinAlternatives(selected)})${canaries}`;
};
