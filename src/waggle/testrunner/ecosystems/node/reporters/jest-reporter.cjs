// A Jest reporter that records one line for each test, or for a file that failed to load.
const {guard, isCanary, markBegin, recordResult} = require('./report.cjs');

// The text lacks the error's cause, which the details have.
const describeFailure = ({failureMessages = [], failureDetails = []}) => ({message: failureMessages[0], cause: (failureDetails[0] || {}).cause});

// Jest fails a file without tests, but the canary tests hide that.
const hasOnlyCanaries = guard(({testResults}) => testResults.length > 0 && testResults.every(testCase => isCanary(testCase.title)));

const recordFile = guard(result => {
  if (result.testExecError || (result.failureMessage && !result.testResults.length)) recordResult('', 'failed', result.testFilePath, result.testExecError || result.failureMessage);
  for (const testCase of result.testResults) recordResult([...testCase.ancestorTitles, testCase.title].join(' > '), testCase.status, result.testFilePath, '', describeFailure(testCase));
});

module.exports = class {
  onRunStart() {
    this.markEnd = markBegin('Jest');
    this.fileCount = 0;
  }

  onTestResult(_test, result) {
    this.fileCount += 1;
    recordFile(result);
    if (hasOnlyCanaries(result) && !result.testExecError) {
      this.error = new Error(`The test file must contain at least one test: ${result.testFilePath}`);
      console.error(this.error.message);
      recordResult('', 'failed', result.testFilePath, 'The test file must contain at least one test.');
    }
  }

  getLastError() { // Jest fails if there is one
    return this.error;
  }

  onRunComplete(_contexts, {numTotalTestSuites}) { // also called if Jest bails out
    this.markEnd(this.fileCount >= numTotalTestSuites);
  }
};
