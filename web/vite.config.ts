import { defineConfig } from "vitest/config";

// The page is served at / and its files below /dashboard/, under whatever prefix a proxy has: all addresses are relative.
export default defineConfig({
  base: "./",
  build: {
    target: ["chrome123", "firefox128", "safari17.5"],
    license: { fileName: "dashboard/licenses.md" },
    assetsDir: "dashboard",
    assetsInlineLimit: 0,
    cssCodeSplit: false,
    modulePreload: { polyfill: false },
    sourcemap: false,
    reportCompressedSize: false,
    chunkSizeWarningLimit: 600, // kB; one script, which the browser caches
  },
  test: { environment: "happy-dom", pool: "threads", setupFiles: ["src/test-setup.ts"], testTimeout: 60_000 },
  server: {
    proxy: { "/v1": "http://127.0.0.1:7302" },
  },
});
