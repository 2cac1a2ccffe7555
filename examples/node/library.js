// library.js - finds and loads libevbus: the file in EVBUS_LIBRARY, else the one that the package carries,
// else the installed one.
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import koffi from 'koffi';

const oldest = 0x000200;
const here = dirname(fileURLToPath(import.meta.url));

// `make npm` adds this file. File tracers, such as Vercel's, recognize a path of this form. With new URL(),
// webpack would fail where the file is missing.
const carried = join(here, 'libs', 'libevbus.so');

/** Only for file tracers, which miss koffi's addon on x86-64: its path with npm, and with pnpm. */
export const addonPaths = [
  join(here, '../@koromix/koffi-linux-x64/linux_x64/koffi.node'),
  join(here, '../../../node_modules/@koromix/koffi-linux-x64/linux_x64/koffi.node'),
];

/** @param {number} version */
const dotted = (version) => [version >> 16, (version >> 8) & 255, version & 255].join('.');

/** Throws if the library is missing or too old. */
function load() {
  const file = process.env.EVBUS_LIBRARY || (existsSync(carried) ? carried : 'libevbus.so.0');
  const remedy =
    file === carried
      ? 'The library in this package needs OpenSSL 3 and the C library that it was built for. ' +
        'Install OpenSSL 3, or build the package on this system.'
      : `Install libevbus ${dotted(oldest)} or later, set EVBUS_LIBRARY to its path, ` +
        'or install the package that "make npm" builds.';
  let loaded, version;
  try {
    loaded = koffi.load(file);
    version = loaded.func('int evbus_version_number(void)')();
  } catch (cause) {
    const problem = cause instanceof Error ? cause.message : cause;
    throw new Error(`${file} cannot be loaded: ${problem}. ${remedy}`, { cause });
  }
  if (version < oldest) {
    throw new Error(`${file} is version ${dotted(version)}, which is too old for this package. ${remedy}`);
  }
  return loaded;
}

export const library = load();
