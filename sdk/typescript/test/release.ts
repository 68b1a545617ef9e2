import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type * as sdk from "@rowlock/sdk";
import { buildSync } from "esbuild";

const root = fileURLToPath(new URL("../../../", import.meta.url));
const commit = readFileSync(`${root}.ci/released`, "utf8").trim().split(/\s/).at(-1);

/**
 * Resolves the last release's imports to the installed packages, of which lossless-json is installed only for it. Version 2 of
 * @noble/ciphers requires the file extension.
 */
export const dependencies = {
  nodePaths: ["node_modules"],
  alias: { "@noble/ciphers/chacha": "@noble/ciphers/chacha.js" },
};

/** Extracts the sources of the last release into a directory. */
export function checkout(directory: string): void {
  const archive = execFileSync("git", ["archive", `${commit}:sdk/typescript/src`], { cwd: root, maxBuffer: 1 << 26 });
  execFileSync("tar", ["-x", "-C", directory], { input: archive });
}

/** Builds the last release in a directory, with the heartbeat thread that its workers need, and loads it. */
export function buildRelease(directory: string): typeof sdk {
  checkout(directory);
  const bundle = (entry: string): string => {
    const options = { bundle: true, platform: "node", write: false, logLevel: "error" } as const;
    const { outputFiles } = buildSync({
      ...options,
      entryPoints: [join(directory, entry)],
      ...dependencies,
    });
    return outputFiles[0]?.text ?? "";
  };
  const heartbeat = JSON.stringify(bundle("worker/heartbeat-thread.ts"));
  writeFileSync(
    join(directory, "worker/programs.ts"),
    `export const heartbeatProgram = ${heartbeat}, sandboxProgram = "";`,
  );
  writeFileSync(join(directory, "sdk.cjs"), bundle("index.ts"));
  return createRequire(import.meta.url)(join(directory, "sdk.cjs"));
}
