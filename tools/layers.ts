/**
 * Checks with dependency-cruiser that the imports in lib/ follow the layers and form no cycle. Type-only and dynamic
 * imports count. Prints each violation and exits with 1 if there is any.
 *
 * @module
 */
// dependency-cruiser does not depend on TypeScript itself, and silently skips .ts files if it is not installed.
import "typescript";
import { cruise, type IForbiddenRuleType as Rule } from "dependency-cruiser";
import { projectDir } from "./toolchain.ts";

/** Rows of sub-folder or file names, lowest layer first. An entry may import only from itself and from earlier rows. */
type Layers = readonly (readonly string[])[];

/** The layers of each checked folder. Every sub-folder and file directly in such a folder must be listed. */
const LAYERS: Readonly<Record<string, Layers>> = {
  "lib": [
    ["base"],
    ["settings"],
    ["core", "native"],
    ["config", "observe", "install", "fleet"],
    ["runtime"],
    ["adapters"],
    ["http", "doctor"],
    ["api"],
    ["cli"],
    ["app", "operator"],
  ],
  "lib/adapters": [
    ["system"],
    ["files", "http"],
    ["sockets", "bootstrap", "binary_store", "gate"],
    ["relay", "reasons", "rollback"],
    ["processes", "xds"],
    ["envoy", "peers"],
    ["preflight", "successor", "stats"],
  ],
  "lib/core": [
    ["model"],
    ["envoys"],
    ["drain"],
    ["desired"],
    ["probation"],
    ["status", "gate"],
    ["coordination"],
    ["lifecycle"],
    ["handoff"],
    ["serving", "peers"],
    ["transition.ts"],
  ],
};

function buildLayerRules(folder: string, layers: Layers): Rule[] {
  const pattern = (names: readonly string[]) => `^${folder}/(${names.map(RegExp.escape).join("|")})(/|$)`;
  const unlisted = { path: `^${folder}/`, pathNot: pattern(layers.flat()) };
  return [
    ...layers.flatMap((row, index) =>
      row.map((name): Rule => ({
        name: `${folder}/${name} may import only from lower layers`,
        from: { path: pattern([name]) },
        to: { path: `^${folder}/`, pathNot: pattern([name, ...layers.slice(0, index).flat()]) },
      }))
    ),
    // Report files that are missing from LAYERS. This is a module rule, because an import rule cannot match a file
    // without imports. A module rule needs a limit on dependents, and 100 is the highest that dependency-cruiser
    // accepts.
    {
      name: `not listed among the layers of ${folder} in tools/layers.ts`,
      from: {},
      module: { ...unlisted, numberOfDependentsLessThan: 100 },
    },
  ];
}

const rules: Rule[] = [
  { name: "import cycle", from: {}, to: { circular: true } },
  { name: "lib may not import from the rest of the repository", from: {}, to: { path: "^(tools|tests|bench)/" } },
  ...Object.entries(LAYERS).flatMap(([folder, layers]) => buildLayerRules(folder, layers)),
];

Deno.chdir(projectDir);
const { output, exitCode } = await cruise(["lib"], {
  validate: true,
  ruleSet: { forbidden: rules.map((rule) => ({ ...rule, severity: "error" })) },
  tsPreCompilationDeps: true,
  doNotFollow: { path: "^(?!lib/)" },
  outputType: "err",
});
Deno.stderr.writeSync(new TextEncoder().encode(String(output)));
Deno.exit(exitCode === 0 ? 0 : 1);
