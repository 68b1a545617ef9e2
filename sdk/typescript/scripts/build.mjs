// Builds dist as ESM and as CommonJS, with type declarations.
import { execFileSync } from "node:child_process";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { buildSync } from "esbuild";

process.chdir(`${import.meta.dirname}/..`);
rmSync("dist", { recursive: true, force: true });

const tsc = "node_modules/typescript/bin/tsc";
const formats = {
  esm: ["--module", "nodenext"],
  cjs: ["--module", "commonjs", "--moduleResolution", "bundler"],
};
for (const [format, flags] of Object.entries(formats)) {
  execFileSync(process.execPath, [tsc, "-p", "tsconfig.build.json", "--outDir", `dist/${format}`, ...flags], {
    stdio: "inherit",
  });
}
writeFileSync("dist/cjs/package.json", '{ "type": "commonjs" }\n');
// These files say why tsc cannot compile them to CommonJS.
buildSync({
  entryPoints: ["src/worker/load-module.ts", "src/xchacha.ts"],
  outdir: "dist/cjs",
  bundle: true,
  platform: "node",
  target: "node26",
  format: "cjs",
  sourcemap: true,
});

// The heartbeat thread and the sandbox process are bundled and embedded as text: see src/worker/programs.ts.
const programs = { heartbeatProgram: "heartbeat-thread", sandboxProgram: "sandbox-process" };
for (const [name, entry] of Object.entries(programs)) {
  const { outputFiles } = buildSync({
    entryPoints: [`src/worker/${entry}.ts`],
    bundle: true,
    platform: "node",
    target: "node26",
    format: "cjs",
    minifySyntax: true,
    minifyWhitespace: true,
    write: false,
  });
  for (const format of Object.keys(formats)) {
    const file = `dist/${format}/worker/programs.js`;
    const empty = `${name} = ""`;
    const text = readFileSync(file, "utf8");
    if (!text.includes(empty)) throw new Error(`${file} has no placeholder for ${name}`);
    writeFileSync(
      file,
      text.replace(empty, () => `${name} = ${JSON.stringify(outputFiles[0].text)}`),
    );
  }
}
