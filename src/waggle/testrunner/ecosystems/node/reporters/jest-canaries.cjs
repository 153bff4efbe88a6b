// Jest runs this before each test file, which adds the canary tests to every file.
test(process.env.EXAM_PASSES, () => { expect(1).toBe(1); });
const fails = () => { expect(1).toBe(2); };
if (test.failing) test.failing(process.env.EXAM_FAILS, fails);
else { // before Jest 28
  test(process.env.EXAM_FAILS, () => { expect(fails).toThrow(); });
}
