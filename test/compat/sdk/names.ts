// Prints the public API of the package tierq, one fact a line. A compatible change only adds lines, so each member of a
// union has its own line. Types that the package does not export are spelled out, because their names may change.
import { createRequire } from "node:module";
import { dirname } from "node:path";
import { isParameterDeclaration } from "typescript/ast";
import { API, type Signature, SymbolFlags, type Symbol as TsSymbol, type Type, TypeFlags } from "typescript/sync";

const require = createRequire(import.meta.url);
const root = dirname(require.resolve("tierq/package.json"));
const { types, typesVersions } = require("tierq/package.json");
// The names of a further entry point get a prefix, as in fastify/checkWorkers.
const entries = new Map([["", `${root}/${types}`]]);
for (const [name, [file]] of Object.entries<string[]>(typesVersions?.["*"] ?? {})) {
  entries.set(`${name}/`, `${root}/${file}`);
}

const api = new API();
const program = api.createProgram([...entries.values()], { strict: true, types: ["node"] });
const { checker } = program.getProject();
const exported = new Map<TsSymbol, string>();
for (const [prefix, entry] of entries) {
  const module = checker.getSymbolOfSourceFile(entry);
  if (!module) throw new Error(`${entry} is no module: build the package`);
  for (const symbol of checker.getExportsOfModule(module)) {
    const declared = symbol.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
    if (!exported.has(declared)) exported.set(declared, prefix + symbol.name);
  }
}
const facts = new Set<string>();

const ours = api.getCanonicalFileName(`${root}/dist/`);
const isOurs = (symbol: TsSymbol) => symbol.declarations.some((node) => node.path.startsWith(ours));
const isOptional = (symbol: TsSymbol) => (symbol.flags & SymbolFlags.Optional) !== 0;

/** Describes the type of a field, an argument or a result. */
function describeUse(path: string, type: Type) {
  const symbol = type.getAliasSymbol() ?? type.getSymbol();
  const hasPublicName = symbol && (exported.has(symbol) || !isOurs(symbol));
  if (hasPublicName) facts.add(`${path}: ${checker.typeToString(type)}`);
  else describeType(path, type);
}

function describeType(path: string, type: Type) {
  if (type.isUnionType() || type.isIntersectionType()) {
    for (const member of type.getTypes()) describeUse(path, member);
  } else if (type.isIndexedAccessType() && type.getAliasSymbol()) {
    const constraint = checker.getBaseConstraintOfType(type);
    if (constraint) describeUse(path, constraint);
  } else if (type.isObjectType()) {
    describeMembers(path, type);
  } else if (!(type.flags & TypeFlags.Undefined)) {
    facts.add(`${path}: ${checker.typeToString(type)}`);
  }
}

function describeMembers(path: string, type: Type) {
  describeSignatures(path, type.getCallSignatures());
  describeSignatures(`new ${path.replace("typeof ", "")}`, type.getConstructSignatures());
  for (const { keyType, valueType } of type.getIndexInfos()) {
    describeUse(`${path}[${checker.typeToString(keyType)}]`, valueType);
  }
  const members = type.getProperties().filter((member) => isOurs(member) && !member.name.includes("#"));
  for (const member of members) {
    facts.add(`${path}.${member.name}`);
    if (isOptional(member)) facts.add(`${path}.${member.name} is optional`);
    describeUse(`${path}.${member.name}`, checker.getTypeOfSymbol(member));
  }
  if (members.length > 0 && members.every(isOptional)) facts.add(`${path} may be empty`);
}

function describeSignatures(path: string, overloads: readonly Signature[]) {
  for (const signature of overloads) {
    const parameters = signature.getParameters();
    for (const [i, parameter] of parameters.entries()) {
      describeUse(`${path}(${i + 1})`, checker.getTypeOfSymbol(parameter));
      // A new required parameter removes the lowest count.
      if (isOptionalParameter(parameter)) facts.add(`${path}() takes ${i} arguments`);
    }
    facts.add(`${path}() takes ${parameters.length} arguments`);
    describeUse(`${path}()`, checker.getReturnTypeOfSignature(signature));
  }
}

function isOptionalParameter(parameter: TsSymbol) {
  const node = parameter.valueDeclaration?.resolve();
  return node !== undefined && isParameterDeclaration(node) && checker.isOptionalParameter(node);
}

function describeBases(name: string, type: Type) {
  for (const base of type.getBaseTypes() ?? []) {
    const symbol = base.getSymbol();
    if (symbol && (exported.has(symbol) || !isOurs(symbol))) facts.add(`${name} extends ${symbol.name}`);
    describeBases(name, base);
  }
}

for (const [symbol, name] of exported) {
  if (symbol.flags & SymbolFlags.Type) {
    const type = checker.getDeclaredTypeOfSymbol(symbol);
    facts.add(`${name} is a type`);
    describeType(name, type);
    if (symbol.flags & SymbolFlags.Class) describeBases(name, type);
  }
  if (symbol.flags & SymbolFlags.Value) {
    describeType(symbol.flags & SymbolFlags.Class ? `typeof ${name}` : name, checker.getTypeOfSymbol(symbol));
  }
}
api.close();
for (const name of Object.keys(await import("tierq"))) facts.add(`${name} is a value`);
console.log([...facts].sort().join("\n"));
