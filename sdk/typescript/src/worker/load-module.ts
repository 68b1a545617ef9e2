// The build compiles this file with esbuild, because tsc turns `import()` into `require` in CommonJS, which takes no URL and no ES module.
import nodeModule from "node:module";
import { extname } from "node:path";
import { fileURLToPath } from "node:url";

/** Jest refuses `import()` without a flag, and Node.js refuses an extension such as .tsx. */
const NEEDS_REQUIRE = /^ERR_(VM_DYNAMIC_IMPORT|UNKNOWN_FILE_EXTENSION)/;
/** How Node.js fails to import TypeScript that is written for a compiler, with enums, imports without extensions or `__dirname`. */
const NEEDS_COMPILER = /^(ERR_|SyntaxError|ReferenceError)/;

/** Loads a module into this process by its file URL. Bundlers leave the call alone. */
export async function loadModule(url: string): Promise<Record<string, unknown>> {
  try {
    return await import(/* webpackIgnore: true */ /* @vite-ignore */ url);
  } catch (e) {
    const { code, name } = (e ?? {}) as { code?: unknown; name?: unknown };
    const reason = String(code ?? name);
    // webpack tries to resolve a direct call of createRequire at build time.
    const load = Reflect.get(nodeModule, "createRequire")(url);
    // The hooks that compile TypeScript for CommonJS, such as ts-node's, apply only to `require`.
    const hasCompiler = url.endsWith("ts") && extname(url) in load.extensions;
    if (!NEEDS_REQUIRE.test(reason) && !(hasCompiler && NEEDS_COMPILER.test(reason))) throw e;
    return { default: load(fileURLToPath(url)) };
  }
}
