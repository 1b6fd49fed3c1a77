/**
 * Lets the compiler check that the current declarations can replace the released ones.
 *
 *     node compare-api.mjs RELEASED_DIRECTORY CURRENT_DIRECTORY
 *
 * It rewrites the released files: each exported declaration gets a prefix, and its old name refers
 * to the current package. A type that has grown therefore does not affect those that mention it.
 */

import { writeFileSync } from 'node:fs';
import ts from 'typescript';

const ENTRIES = ['index', 'opentelemetry', 'testing', 'typed'];
const OPTIONS = {
  strict: true,
  exactOptionalPropertyTypes: true,
  module: ts.ModuleKind.NodeNext,
  target: ts.ScriptTarget.ES2025,
  types: ['node'],
};
const HIDDEN = ts.ModifierFlags.Private | ts.ModifierFlags.Protected;
const ASSIGNABLE = 'type Assignable<From extends To, To> = [From, To];';
const [released, current] = process.argv.slice(2);

/** Returns the pairs of types of which the first must be assignable to the second. */
function requirements({ name, flags, declarations }) {
  const parameters = declarations[0].typeParameters?.map(() => 'any');
  const now = parameters ? `${name}<${parameters}>` : name;
  const pairs = [];
  if (flags & (ts.SymbolFlags.Class | ts.SymbolFlags.Function)) {
    pairs.push([`typeof ${name}`, `typeof Released${name}`]);
  } else if (flags & ts.SymbolFlags.Value) {
    // The contract guards the values of constants.
    pairs.push([`keyof typeof Released${name}`, `keyof typeof ${name}`]);
  }
  if (flags & ts.SymbolFlags.Interface) {
    // Programs both receive and construct values of an interface.
    pairs.push([now, `Released${now}`], [`Released${now}`, now]);
    pairs.push([`keyof Released${now}`, `keyof ${now}`]);
  } else if (flags & ts.SymbolFlags.TypeAlias) {
    // A union may gain members. A brand is unique to its declaration, and cannot be compared.
    if (!declarations.some((declaration) => declaration.getText().includes('Brand]'))) {
      pairs.push([`Released${now}`, now]);
    }
  }
  return pairs;
}

/** Returns the replacements that rename a declaration, and remove what makes a class nominal. */
function replacements(declaration) {
  const hidden = (declaration.members ?? []).filter(
    (member) =>
      member.name !== undefined &&
      (ts.isPrivateIdentifier(member.name) || ts.getCombinedModifierFlags(member) & HIDDEN),
  );
  const start = declaration.name.getStart();
  return [[start, start, 'Released'], ...hidden.map((member) => [member.pos, member.end, ''])];
}

const roots = ENTRIES.map((entry) => `${released}/${entry}.d.ts`);
const program = ts.createProgram(roots, OPTIONS);
const checker = program.getTypeChecker();
const edits = new Map();
const seen = new Set();
const checks = [];
for (const [index, entry] of ENTRIES.entries()) {
  const module = checker.getSymbolAtLocation(program.getSourceFile(roots[index]));
  const path = JSON.stringify(`${current}/${entry}.js`);
  for (const exported of checker.getExportsOfModule(module)) {
    const isAlias = exported.flags & ts.SymbolFlags.Alias;
    const symbol = isAlias ? checker.getAliasedSymbol(exported) : exported;
    const name = symbol.name;
    checks.push(`import type { ${exported.name} as ${entry}_${name} } from ${path};`);
    if (seen.has(symbol)) {
      continue;
    }
    seen.add(symbol);
    const file = symbol.declarations[0].getSourceFile();
    const imported = `import { ${exported.name} as ${name} } from ${path};`;
    const pairs = requirements(symbol).map(([from, to]) => `Assignable<${from}, ${to}>`);
    const added = `\n${imported}\nexport { ${name} };\ntype Check${name} = [${pairs}];`;
    const changes = [...symbol.declarations.flatMap(replacements), [file.end, file.end, added]];
    edits.set(file, [...(edits.get(file) ?? [[file.end, file.end, ASSIGNABLE]]), ...changes]);
  }
}
for (const [file, changes] of edits) {
  let text = file.text;
  for (const [start, end, replacement] of changes.sort(([a], [b]) => b - a)) {
    text = text.slice(0, start) + replacement + text.slice(end);
  }
  writeFileSync(file.fileName, text);
}
writeFileSync(`${released}/exports-check.d.ts`, checks.join('\n'));

const names = [`${released}/exports-check.d.ts`, ...[...edits.keys()].map((file) => file.fileName)];
const rewritten = ts.createProgram(names, OPTIONS);
const errors = names.flatMap((name) => {
  const file = rewritten.getSourceFile(name);
  return [...rewritten.getSyntacticDiagnostics(file), ...rewritten.getSemanticDiagnostics(file)];
});
for (const { file, start, length, messageText } of errors) {
  const causes = ts.flattenDiagnosticMessageText(messageText, '\n').split('\n');
  const cause = causes.at(-1).trim().replaceAll(released, '').replaceAll(current, '');
  console.log(`- ${file.text.slice(start, start + length)}: ${cause}`);
}
console.log(`${seen.size} declarations compared, ${errors.length} errors`);
process.exitCode = errors.length === 0 && seen.size > 0 ? 0 : 1;
