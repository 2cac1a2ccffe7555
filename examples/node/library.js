// library.js - finds and loads libevbus: the file in EVBUS_LIBRARY, else the one that the package carries,
// else the installed one.
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import koffi from 'koffi';

const oldest = 0x000200;

// `make npm` adds this file. Bundlers find it only if its path is a literal in an expression of this form.
const carried = fileURLToPath(new URL('./libs/libevbus.so', import.meta.url));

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
