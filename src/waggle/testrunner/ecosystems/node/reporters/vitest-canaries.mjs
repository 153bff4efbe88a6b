// Vitest runs this before each test file, which adds the canary tests to every file.
import {expect, test} from 'vitest';

test(process.env.EXAM_PASSES, () => { expect(1).toBe(1); });
test.fails(process.env.EXAM_FAILS, () => { expect(1).toBe(2); });
