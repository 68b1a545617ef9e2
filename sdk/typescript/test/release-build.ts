import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import type * as sdk from "@rowlock/sdk";
import { buildSync } from "esbuild";
import { checkout } from "./releases.js";

/** Builds a released version in a directory, with the heartbeat thread that its workers need, and loads it. */
export function buildRelease(version: string, directory: string): typeof sdk {
  checkout(version, directory);
  const bundle = (entry: string): string => {
    const options = { bundle: true, platform: "node", write: false, logLevel: "error" } as const;
    const { outputFiles } = buildSync({
      ...options,
      entryPoints: [join(directory, entry)],
      nodePaths: ["node_modules"],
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
