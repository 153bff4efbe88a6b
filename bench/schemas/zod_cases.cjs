// Print a line for each Zod type: its schema, and which values Zod accepts.
const { z } = require("zod");
const { version } = require("zod/package.json");

const sentence = "The quick brown fox jumps over the lazy dog and runs far away";
const moments = ["2026-03-01T09:30:00Z", "2026-03-01T09:30:00+01:00", "2026-03-01T09:30:00", "noon"];
const token = ['{"alg":"HS256","typ":"JWT"}', "{}", "signature"]
  .map((part) => Buffer.from(part).toString("base64url"))
  .join(".");
const tree = z.object({ get children() { return z.array(tree); } });
const pet = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("cat"), lives: z.int() }),
  z.object({ kind: z.literal("dog") }),
]);
const price = z.number().multipleOf(0.01).meta({ id: "Unit price", currency: "EUR" });
const pair = z.tuple([z.int(), z.string()]);

const cases = {
  "integer": [z.int().positive(), [1, 0, 1.5]],
  "cents": [z.number().multipleOf(0.01), [19.99, 0.07, 19.995]],
  "string length": [z.string().min(3).max(4), ["abc", "ab", "abcde"]],
  "enum": [z.enum(["yes", "no"]), ["yes", "perhaps"]],
  "nullable": [z.number().nullable(), [1, null, "none"]],
  "array": [z.array(z.boolean()).max(1), [[true], [true, false], [1]]],
  "tuple": [pair, [[1, "a"], ["a", 1], [1, "a", 2]]],
  "record": [z.record(z.enum(["a", "b"]), z.int()), [{ a: 1, b: 2 }, { a: 1 }, { c: 1 }]],
  "strict object": [z.strictObject({ a: z.int().optional() }), [{}, { a: 1 }, { b: 1 }]],
  "tagged union": [pet, [{ kind: "cat", lives: 9 }, { kind: "dog" }, { kind: "cat" }]],
  "recursive object": [tree, [{ children: [{ children: [] }] }, { children: [{}] }]],
  "metadata": [z.object({ price }), [{ price: 19.99 }, { price: "low" }]],
  "date": [z.iso.date(), ["2024-02-29", "2026-02-29", "next Tuesday"]],
  "datetime": [z.iso.datetime(), moments],
  "local datetime": [z.iso.datetime({ local: true }), moments],
  "time": [z.iso.time(), ["09:30", "09:30:00", "25:00"]],
  "duration": [z.iso.duration(), ["P3D", "PT1.5S", "P2W", "a while"]],
  "email": [z.email(), ["ann@example.org", "a..b@example.org", "ann"]],
  "url": [z.url(), ["https://example.org/?a=1", "https://example.org/Köln", "home"]],
  "uuid": [z.uuid(), ["919108f7-52d1-4320-9bac-f847db4148a8", "123"]],
  "ulid": [z.ulid(), ["01ARZ3NDEKTSV4RRFFQ69G5FAV", "123"]],
  "ipv6": [z.ipv6(), ["2001:db8::1", "192.0.2.1"]],
  "network": [z.cidrv4(), ["192.0.2.0/24", "192.0.2.0/33"]],
  "hostname": [z.hostname(), ["example.org", "a b"]],
  "phone": [z.e164(), ["+12025550123", "555"]],
  "base64": [z.base64(), ["aGVsbG8=", "a"]],
  "jwt": [z.jwt(), [token, "token"]],
  "emoji": [z.emoji(), ["🐝", "bee"]],
  "prefix and suffix": [z.string().startsWith("src/").endsWith(".ts"), ["src/a.ts", "src/a.js"]],
  "template": [z.templateLiteral([z.int(), "px"]), ["12px", "12em"]],
  "letters": [z.string().regex(/^\p{L}+$/u), ["Köln", "R2D2"]],
  "word": [z.string().regex(/^\w+$/), ["a_1", "Köln", "a\n"]],
  "lookahead": [z.string().regex(/^(?=.*\d)(?<rest>.{8,})$/), ["abcdefg1", sentence]],
  "draft 7": [pair, [[1, "a"], ["a", 1]], "draft-7"],
  "OpenAPI": [z.object({ a: z.int().nullable() }), [{ a: 1 }, { a: null }, { a: "x" }], "openapi-3.0"],
  "OpenAPI bound": [z.number().positive(), [0.5, 0], "openapi-3.0"],
};

for (const [name, [type, values, target]] of Object.entries(cases)) {
  const schema = z.toJSONSchema(type, { target });
  const valid = values.filter((value) => type.safeParse(value).success);
  const invalid = values.filter((value) => !valid.includes(value));
  console.log(JSON.stringify({ library: `Zod ${version}`, name, schema, valid, invalid }));
}
