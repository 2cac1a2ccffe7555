// library.js - finds and loads libevbus: the file in EVBUS_LIBRARY, else the one that the package carries,
// else the installed one.
'use strict';
const { existsSync } = require('node:fs');
const { join } = require('node:path');
const koffi = require('koffi');

const oldest = 0x000a00;

// `make npm` adds this file. File tracers, such as Vercel's, recognize a path of this form.
const carried = join(__dirname, 'libs', 'libevbus.so');

// The loader of macOS does not search /usr/local/lib, where `make install` puts the library.
const installed = process.platform === 'darwin' ? '/usr/local/lib/libevbus.0.dylib' : 'libevbus.so.0';

/** Only for file tracers, which miss koffi's addon on x86-64: its path with npm, and with pnpm. */
const addonPaths = [
  join(__dirname, '../@koromix/koffi-linux-x64/linux_x64/koffi.node'),
  join(__dirname, '../../../node_modules/@koromix/koffi-linux-x64/linux_x64/koffi.node'),
];

/** @param {number} version */
const dotted = (version) => [version >> 16, (version >> 8) & 255, version & 255].join('.');

/** Throws if the library is missing or too old. */
function load() {
  const file = process.env.EVBUS_LIBRARY || (existsSync(carried) ? carried : installed);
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
    const problem = /** @type {Error} */ (cause).message;
    throw new Error(`${file} cannot be loaded: ${problem}. ${remedy}`, { cause });
  }
  if (version < oldest) {
    throw new Error(`${file} is version ${dotted(version)}, which is too old for this package. ${remedy}`);
  }
  return loaded;
}

const library = load();

module.exports = { addonPaths, library };
