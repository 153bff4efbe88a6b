// Vitest runs this before each test file, which adds the canary tests to every file. Their names are
// filled in when this file is installed, because an earlier setup file may replace the environment.
import {expect, test} from 'vitest';

test('EXAM_PASSES', () => { expect(1).toBe(1); });
test.fails('EXAM_FAILS', () => { expect(1).toBe(2); });
