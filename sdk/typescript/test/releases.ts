import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";

/** The first release that had this SDK. */
const FIRST = "0.2.0";

const root = fileURLToPath(new URL("../../../../", import.meta.url));
const all = readFileSync(`${root}.ci/released`, "utf8")
  .trim()
  .split("\n")
  .map((line) => line.split(" ") as [version: string, commit: string]);

/** The commit of each version of this SDK, oldest first. */
export const commits = new Map(all.slice(all.findIndex(([version]) => version === FIRST)));

/** Extracts the sources of a released version into a directory. */
export function checkout(version: string, directory: string): void {
  const archive = execFileSync("git", ["archive", `${commits.get(version)}:sdk/typescript/src`], {
    cwd: root,
    maxBuffer: 1 << 26,
  });
  execFileSync("tar", ["-x", "-C", directory], { input: archive });
}
