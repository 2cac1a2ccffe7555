// library.js - finds and loads libevbus: the file in EVBUS_LIBRARY, else the one that the package carries,
// else the installed one.
'use strict';
const { existsSync, readFileSync } = require('node:fs');
const { join } = require('node:path');
const koffi = require('koffi');

const oldest = 0x001200;

// `make npm` adds this file. File tracers, such as Vercel's, recognize a path of this form.
const carried = join(__dirname, 'libs', 'libevbus.so');

/** @type {Record<string, string | undefined>} `make portable-packages` adds these instead, for glibc. */
const portable = {
  'linux-x64': join(__dirname, 'libs', 'x64', 'libevbus.so'),
  'linux-arm64': join(__dirname, 'libs', 'arm64', 'libevbus.so'),
};

// The loader of macOS does not search /usr/local/lib, where `make install` puts the library.
const installed = process.platform === 'darwin' ? '/usr/local/lib/libevbus.0.dylib' : 'libevbus.so.0';

/** Only for file tracers, which miss koffi's addon: its paths with npm, and with pnpm. */
const addonPaths = [
  join(__dirname, '../@koromix/koffi-linux-x64/linux_x64/koffi.node'),
  join(__dirname, '../../../node_modules/@koromix/koffi-linux-x64/linux_x64/koffi.node'),
  join(__dirname, '../@koromix/koffi-linux-arm64/linux_arm64/koffi.node'),
  join(__dirname, '../../../node_modules/@koromix/koffi-linux-arm64/linux_arm64/koffi.node'),
];

/** @param {number} version */
const dotted = (version) => [version >> 16, (version >> 8) & 255, version & 255].join('.');

/** musl's loader does not refuse a library that was built for glibc. */
function runsOnMusl() {
  try {
    return readFileSync('/proc/self/maps', 'latin1').includes('/ld-musl-');
  } catch {
    return false;
  }
}

function candidates() {
  if (process.env.EVBUS_LIBRARY) return [process.env.EVBUS_LIBRARY];
  if (existsSync(carried)) return [carried, installed];

  const fitting = portable[`${process.platform}-${process.arch}`];
  return fitting && existsSync(fitting) && !runsOnMusl() ? [fitting, installed] : [installed];
}

/** Throws if the library is missing or too old. */
function load() {
  // The library reads and writes this package's arrays of 64-bit handles.
  if (koffi.sizeof('void *') !== 8) throw new Error('evbus needs a 64-bit build of Node.js.');

  const problems = [];
  let cause;
  for (const file of candidates()) {
    try {
      const loaded = koffi.load(file);
      const version = loaded.func('int evbus_version_number(void)')();
      if (version >= oldest) return loaded;
      problems.push(`${file} is version ${dotted(version)}, which is too old for this package.`);
    } catch (error) {
      const { message } = /** @type {Error} */ (error);
      const hint = message.includes('libssl.so.3') ? ' (install OpenSSL 3)' : '';
      problems.push(`${file} cannot be loaded: ${message}${hint}.`);
      cause ??= error;
    }
  }

  const remedy =
    `Install libevbus ${dotted(oldest)} or later (in its source tree: make deps-build, make install, ldconfig), ` +
    'or set EVBUS_LIBRARY to its path.';
  throw new Error([...problems, remedy].join(' '), cause ? { cause } : {});
}

const library = load();

module.exports = { addonPaths, library };
