// Jest runs this before each test file, which adds the canary tests to every file. Their names are
// filled in when this file is installed, because an earlier setup file may replace the environment.
test('EXAM_PASSES', () => { expect(1).toBe(1); });
const fails = () => { expect(1).toBe(2); };
if (test.failing) test.failing('EXAM_FAILS', fails);
else { // before Jest 28
  test('EXAM_FAILS', () => { expect(fails).toThrow(); });
}
