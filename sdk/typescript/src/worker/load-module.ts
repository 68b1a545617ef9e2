// The build compiles this file with esbuild, because tsc turns `import()` into `require` in CommonJS, which takes no URL and no ES module.
import nodeModule from "node:module";
import { fileURLToPath } from "node:url";

/** Jest refuses `import()` without a flag, and the hooks that compile TypeScript for CommonJS apply only to `require`. */
const NEEDS_REQUIRE = /^ERR_(VM_DYNAMIC_IMPORT|UNKNOWN_FILE_EXTENSION)/;

/** Loads a module into this process by its file URL. Bundlers leave the call alone. */
export async function loadModule(url: string): Promise<Record<string, unknown>> {
  try {
    return await import(/* webpackIgnore: true */ /* @vite-ignore */ url);
  } catch (e) {
    if (!NEEDS_REQUIRE.test(String((e as { code?: unknown } | undefined)?.code))) throw e;
    // webpack tries to resolve a direct call of createRequire at build time.
    const load = Reflect.get(nodeModule, "createRequire")(url);
    return { default: load(fileURLToPath(url)) };
  }
}
