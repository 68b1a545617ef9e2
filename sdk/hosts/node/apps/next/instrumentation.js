export async function register() {
  if (process.env.NEXT_RUNTIME === "nodejs") {
    const { startWorker } = await import("../shop.cjs");
    await startWorker();
  }
}
