// Minification and extra build processes only cost time here.
export default { experimental: { cpus: 1, turbopackMinify: false, turbopackSourceMaps: false } };
