import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

const read = (path) => readFileSync(new URL(path, import.meta.url), "utf8");
const proto = ["tierq", "job", "declare", "schedule"]
  .map((name) => read(`../../../api/tierq/v1/${name}.proto`))
  .join("");
const source = read("../src/wire.ts");

function protoFields(name) {
  if (name === "Receipts") return protoFields("AckRequest");
  const [, body] = new RegExp(`^message ${name} {(.*?)^}`, "ms").exec(proto);
  const fields = [...body.matchAll(/^ +(repeated )?(?:optional )?(\w+) (\w+) = \d+/gm)];
  const sent = /Request$|^(OutMessage|QueueOptions|GroupConfig|Rate|ScheduleSpec)$/.test(name);
  const types = { bytes: "string", bool: "boolean", uint32: "number", uint64: sent ? "number" : "string" };
  const jsonType = (type) => types[type] ?? (proto.includes(`enum ${type} {`) ? "string" : type);
  const camel = (field) => field.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
  return new Map(fields.map(([, repeated, type, field]) => [camel(field), jsonType(type) + (repeated ? "[]" : "")]));
}

test("each field of wire.ts has the name and type that the .proto file gives it", () => {
  const interfaces = [...source.matchAll(/^export interface (\w+)(?: extends (\w+))? {(.*?)^}/gms)];
  const bodies = new Map(interfaces.map(([, name, , body]) => [name, body]));
  assert.equal(interfaces.length, source.match(/^export interface/gm).length);
  for (const [, name, base, body] of interfaces) {
    const fields = [...`${bodies.get(base) ?? ""}${body}`.matchAll(/(\w+)\??: (\S+);/g)];
    assert.ok(fields.length > 0, name);
    for (const [, field, type] of fields) assert.equal(protoFields(name).get(field), type, `${name}.${field}`);
  }
});
