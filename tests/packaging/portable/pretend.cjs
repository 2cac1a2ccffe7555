// Preloaded into npm, it makes npm install for the system in PRETEND, such as darwin-arm64. npm 9 has no --os or --cpu.
const [platform, arch] = process.env.PRETEND.split('-');
Object.defineProperties(process, { platform: { value: platform }, arch: { value: arch } });
