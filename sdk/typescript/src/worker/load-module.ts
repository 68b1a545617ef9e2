// The build compiles this file with esbuild, because tsc turns `import()` into `require` in CommonJS, which takes no URL and no ES module.
import nodeModule from "node:module";
import { extname } from "node:path";
import { fileURLToPath } from "node:url";

/** Jest refuses `import()` without a flag, and Node.js refuses an extension such as .tsx. Neither has run the module. */
const NEEDS_REQUIRE = /^ERR_(VM_DYNAMIC_IMPORT|UNKNOWN_FILE_EXTENSION)/;

/**
 * Loads a module into this process by its file URL. Bundlers leave the calls alone. The CommonJS build requires TypeScript that has a
 * hook for `require`, such as ts-node's. Everything else is imported, so that an ES module shares the instance that it imports itself.
 */
export async function loadModule(url: string): Promise<Record<string, unknown>> {
  const file = fileURLToPath(url);
  // webpack tries to resolve a direct call of createRequire at build time.
  const load = Reflect.get(nodeModule, "createRequire")(url);
  const isCommonJS = typeof exports === "object";
  const hasCompiler = file.endsWith("ts") && extname(file) in load.extensions;
  if (isCommonJS && hasCompiler) return { default: load(file) };
  try {
    return await import(/* webpackIgnore: true */ /* @vite-ignore */ url);
  } catch (e) {
    if (!NEEDS_REQUIRE.test(String((e as { code?: unknown } | undefined)?.code))) throw e;
    return { default: load(file) };
  }
}
